// The console's state: the session, which it keeps open, and the routers that it discovers through it.

import { type Address, isAlerting, type Link, type ThresholdEvent } from "./entities";
import { type Interest, type Owner, Router } from "./router";
import { type Credentials, Session } from "./session";

const RECONNECT_MS = 1500;
const EVENTS_MAX = 500;
/** In a network with more edge routers, only the selected one is polled. */
const POLLED_EDGES_MAX = 16;

export class Network implements Owner {
  state: "connecting" | "login" | "live" | "reconnecting" = "connecting";
  /** Why the last login was refused. */
  refusal?: string;
  /** Whether the router has accepted a login without a password. */
  isPasswordOptional = false;
  /** The router that serves the page. */
  home = "";
  /** The management address of every known router, by id. */
  known = new Map<string, string>();
  /** The newest first. */
  events: ThresholdEvent[] = [];
  interest: Interest = { links: false };
  private readonly polled = new Map<string, Router>();
  private credentials?: Credentials;
  private session?: Session;
  private retry?: number;

  constructor(private readonly changed: () => void) {}

  get user(): string | undefined {
    return this.credentials?.username;
  }

  /** Returns the polled routers, or only the one with this id. */
  routers(id?: string): Router[] {
    return [...this.polled.values()]
      .filter((router) => !id || router.id === id)
      .sort((a, b) => a.id.localeCompare(b.id));
  }

  alerts(id?: string): Address[] {
    return this.routers(id).flatMap((router) => [...router.addresses.values()].filter(isAlerting));
  }

  /** Without credentials, logs in by client certificate or anonymously. */
  connect(credentials?: Credentials): void {
    this.disconnect();
    [this.credentials, this.refusal] = [credentials, undefined];
    this.session = new Session(credentials, {
      opened: (home) => {
        [this.state, this.home] = ["live", home];
        this.isPasswordOptional ||= !credentials;
        this.polled.clear();
        this.updated();
      },
      closed: (refusal) => {
        if (refusal !== undefined) return this.signOut(credentials && refusal);
        this.disconnect();
        this.state = "reconnecting";
        this.retry = window.setTimeout(() => this.connect(credentials), RECONNECT_MS);
        this.changed();
      },
      threshold: (event) => this.record(event),
    });
    this.changed();
  }

  signOut(refusal?: string): void {
    this.disconnect();
    this.polled.clear();
    [this.state, this.refusal, this.credentials, this.events] = ["login", refusal, undefined, []];
    this.changed();
  }

  show(interest: Interest): void {
    this.interest = interest;
    for (const router of this.polled.values()) if (interest.links && !router.links) router.refresh();
    this.updated();
  }

  updated(): void {
    if (this.state === "live" && this.session) this.discover(this.session);
    this.changed();
  }

  noticed(event: ThresholdEvent): void {
    if (event.router !== this.home || !this.session?.hasEvents) this.record(event);
  }

  private record(event: ThresholdEvent): void {
    const last = this.events.find((it) => it.router === event.router && it.key === event.key && it.unit === event.unit);
    // An active alert is reported again after each reconnect.
    if (last?.isRaised === event.isRaised) return;
    this.events = [event, ...this.events].slice(0, EVENTS_MAX);
    this.changed();
  }

  private disconnect(): void {
    clearTimeout(this.retry);
    for (const router of this.polled.values()) router.stop();
    this.session?.close();
  }

  private discover(session: Session): void {
    const edgePeers = (id: string): string[] =>
      [...(this.polled.get(id)?.connections.values() ?? [])]
        .filter((it) => it.role === "edge")
        .map((it) => it.container);
    // Only the nearest interiors are asked who is reachable: the last answer of a dead router would keep it alive.
    const nearest = this.polled.get(this.home)?.summary?.mode === "edge" ? edgePeers(this.home) : [this.home];
    const interiors = new Set(nearest.flatMap((id) => [id, ...(this.polled.get(id)?.reachable ?? [])]));
    const edges = new Set([...interiors].flatMap(edgePeers));
    this.known = new Map([
      ...[...edges].map((id) => [id, `_edge/${id}/$management`] as const),
      ...[...interiors].map((id) => [id, `_topo/0/${id}/$management`] as const),
      [this.home, "$management"],
    ]);
    const isWanted = (id: string): boolean =>
      id === this.home ||
      interiors.has(id) ||
      (edges.has(id) && (edges.size <= POLLED_EDGES_MAX || id === this.interest.router));
    for (const [id, router] of this.polled) {
      if (isWanted(id)) continue;
      router.stop();
      this.polled.delete(id);
    }
    for (const [id, node] of this.known) {
      if (isWanted(id) && !this.polled.has(id)) this.polled.set(id, new Router(id, node, session, this));
    }
  }
}

/** Whether a link on an edge connection only stands for clients whose own links are known. */
export function isProxy(network: Network, { connection }: Link): boolean {
  if (connection?.role !== "edge" || !connection.container) return false;
  return network.routers(connection.container).some((router) => router.links !== undefined);
}
