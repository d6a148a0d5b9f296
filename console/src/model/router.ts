// What is known about one router, and the polling that keeps it current.

import {
  type Address,
  type Connection,
  isAlerting,
  type Link,
  outstanding,
  type Rate,
  type Summary,
  type ThresholdEvent,
} from "./entities";
import type { Session } from "./session";

const INTERVAL_MS = 2000;
/** After each poll the console rests this many times as long as the poll took, so large tables are read less often. */
const REST_FACTOR = 3;
const REST_MS_MAX = 15_000;
const HISTORY_SECONDS = 300;
/** On a router with more addresses, history starts when an address is opened or raises an alert. */
const HISTORIES_MAX = 200;
/** A longer table of links is read only while a view shows it. */
const BACKGROUND_LINKS_MAX = 1000;

/** What the open view needs beyond summaries, connections and addresses. */
export interface Interest {
  links: boolean;
  router?: string;
  address?: string;
}

export interface Owner {
  readonly interest: Interest;
  updated(): void;
  /** A poll found that a threshold has been crossed. */
  noticed(event: ThresholdEvent): void;
}

export interface Sample {
  seconds: number;
  address: Address;
}

export class Router {
  summary?: Summary;
  /** The interior routers that this one has a route to. */
  reachable: string[] = [];
  connections = new Map<string, Connection>();
  addresses = new Map<string, Address>();
  links?: Map<string, Link>;
  history = new Map<string, Sample[]>();
  isLoaded = false;
  hasLinkRates = false;
  error?: string;
  private isStopped = false;
  private wake?: () => void;
  private readonly sampledAt = new Map<string, number>();

  constructor(
    readonly id: string,
    private readonly node: string,
    private readonly session: Session,
    private readonly owner: Owner,
  ) {
    void this.run();
  }

  /** Cuts the rest before the next poll short. */
  refresh(): void {
    this.wake?.();
  }

  stop(): void {
    this.isStopped = true;
    this.session.release(this.node, "stopped");
  }

  private async run(): Promise<void> {
    while (!this.isStopped) {
      const [started, isFirst] = [performance.now(), !this.isLoaded];
      try {
        if (!document.hidden || !this.isLoaded) await this.poll();
        this.error = undefined;
      } catch (error) {
        if (this.isStopped) return;
        this.error = (error as Error).message;
      }
      this.owner.updated();
      // Rates need a second sample, so that one is not put off.
      const isUrgent = this.error || isFirst || (this.links && !this.hasLinkRates);
      const rest = isUrgent ? 0 : Math.min(REST_MS_MAX, REST_FACTOR * (performance.now() - started));
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        setTimeout(resolve, Math.max(INTERVAL_MS, rest));
      });
    }
  }

  private async poll(): Promise<void> {
    const [summary] = await this.session.query(this.node, "router");
    const rate = this.meter("router");
    this.summary = summary && { ...summary, ...deliveryRates(summary, this.summary, rate) };
    const nodes = summary?.mode === "interior" ? await this.session.query(this.node, "router.node") : [];
    this.reachable = nodes.filter((node) => node.cost >= 0).map((node) => node.id);
    const connections = await this.session.query(this.node, "connection");
    this.connections = new Map(connections.map((row) => [row.identity, { ...row, router: this.id }]));
    this.owner.updated();
    await this.pollAddresses();
    this.isLoaded = true;
    const wantsLinks = this.owner.interest.links || (summary?.linkCount ?? 0) <= BACKGROUND_LINKS_MAX;
    const links = wantsLinks ? await this.readLinks() : undefined;
    this.hasLinkRates = links !== undefined && this.links !== undefined;
    this.links = links;
  }

  private async pollAddresses(): Promise<void> {
    const rows = await this.session.query(this.node, "router.address");
    const [rate, previous, histories] = [this.meter("addresses"), this.addresses, this.history];
    const seconds = Date.now() / 1000;
    [this.addresses, this.history] = [new Map(), new Map()];
    for (const row of rows) {
      const before = previous.get(row.key);
      const address = { ...row, router: this.id, ...deliveryRates(row, before, rate) };
      this.addresses.set(row.key, address);
      this.compareAlerts(before, address);
      const isNotable = rows.length <= HISTORIES_MAX || histories.has(row.key) || isAlerting(address);
      if (row.key === this.owner.interest.address || (isNotable && this.history.size < HISTORIES_MAX)) {
        const recent = histories.get(row.key)?.filter((sample) => sample.seconds > seconds - HISTORY_SECONDS) ?? [];
        this.history.set(row.key, [...recent, { seconds, address }]);
      }
    }
    const emptied = { aboveCountThreshold: false, aboveSizeThreshold: false, depthMessages: 0, depthBytes: 0 };
    for (const [key, gone] of previous) if (!this.addresses.has(key)) this.compareAlerts(gone, { ...gone, ...emptied });
  }

  private compareAlerts(before: Address | undefined, now: Address): void {
    for (const [unit, flag, depth, up, down] of [
      ["messages", "aboveCountThreshold", now.depthMessages, now.alertCountUp, now.alertCountDown],
      ["bytes", "aboveSizeThreshold", now.depthBytes, now.alertSizeUp, now.alertSizeDown],
    ] as const) {
      const isRaised = now[flag];
      if (isRaised === (before?.[flag] ?? false)) continue;
      this.owner.noticed({
        time: Date.now(),
        router: this.id,
        key: now.key,
        isRaised,
        unit,
        depth,
        threshold: isRaised ? up : down,
      });
    }
  }

  private async readLinks(): Promise<Map<string, Link>> {
    const rows = await this.session.query(this.node, "router.link");
    const rate = this.meter("links");
    const links = new Map<string, Link>();
    for (const row of rows) {
      const before = this.links?.get(row.identity);
      const isUnchanged =
        before !== undefined &&
        outstanding(before) > 0 &&
        before.deliveryCount - before.unsettledCount === row.deliveryCount - row.unsettledCount;
      links.set(row.identity, {
        ...row,
        router: this.id,
        connection: this.connections.get(String(row.connectionId)),
        rate: rate(row.deliveryCount, before?.deliveryCount),
        isStalled: row.linkDir === "out" && outstanding(row) > 0 && row.settleRate === 0 && isUnchanged,
      });
    }
    return links;
  }

  /** Notes that a table has just been read. The result turns a counter's growth since the last read into a rate. */
  private meter(table: string): Meter {
    const seconds = (performance.now() - (this.sampledAt.get(table) ?? 0)) / 1000;
    this.sampledAt.set(table, performance.now());
    return (now, before) => (before === undefined || now < before ? undefined : (now - before) / seconds);
  }
}

type Meter = (now: number, before: number | undefined) => Rate;
type Counters = Pick<Summary, "deliveriesIngress" | "deliveriesEgress" | "deliveriesTransit">;

function deliveryRates(
  now: Counters,
  before: Counters | undefined,
  rate: Meter,
): Pick<Summary, "rateIn" | "rateOut" | "rateTransit"> {
  return {
    rateIn: rate(now.deliveriesIngress, before?.deliveriesIngress),
    rateOut: rate(now.deliveriesEgress, before?.deliveriesEgress),
    rateTransit: rate(now.deliveriesTransit, before?.deliveriesTransit),
  };
}
