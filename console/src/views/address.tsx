// One address: plots from one router, and its senders and consumers on all routers.

import type { VNode } from "preact";
import { Badge, LINK_FIGURES, linkStatus, PEER, ROUTER } from "../components/columns";
import { type Chart, Plot } from "../components/plot";
import { type Column, Table } from "../components/table";
import { bytes, compact, microseconds, plural } from "../format";
import { type Address, addressName, isInUse, type Link, outstanding } from "../model/entities";
import { isProxy } from "../model/network";
import { href, type ViewProps } from "../route";
import { addressStatus } from "./addresses";

const [BLUE, GREEN, AMBER, RED] = ["#2f74e0", "#14a085", "#d98a14", "#dc4446"];

const RATE: Chart = {
  title: "Messages per second",
  format: compact,
  series: [
    { label: "In", color: BLUE, value: (it) => it.rateIn },
    { label: "Out", color: GREEN, value: (it) => it.rateOut },
    { label: "Transit", color: AMBER, value: (it) => it.rateTransit },
  ],
};
const DEPTH: Chart = {
  title: "Depth in messages",
  format: compact,
  series: [
    { label: "Depth", color: BLUE, value: (it) => it.depthMessages },
    { label: "Alert", color: RED, isThreshold: true, value: (it) => it.alertCountUp || undefined },
    {
      label: "Clear",
      color: GREEN,
      isThreshold: true,
      value: (it) => (it.alertCountUp ? it.alertCountDown : undefined),
    },
  ],
};
const SIZE: Chart = {
  title: "Depth in bytes",
  format: bytes,
  series: [
    { label: "Depth", color: BLUE, value: (it) => it.depthBytes },
    { label: "Alert", color: RED, isThreshold: true, value: (it) => it.alertSizeUp },
    { label: "Clear", color: GREEN, isThreshold: true, value: (it) => it.alertSizeDown },
  ],
};
const LATENCY: Chart = {
  title: "Latency to settlement",
  format: microseconds,
  series: [
    { label: "Median", color: BLUE, value: (it) => it.settleMicrosecondsP50 || undefined },
    { label: "p99", color: AMBER, value: (it) => it.settleMicrosecondsP99 || undefined },
  ],
};

const COLUMNS: Column<Link>[] = [
  PEER,
  ROUTER,
  { title: "Host", layout: "medium", value: (link) => link.connection?.host ?? "" },
  { title: "User", value: (link) => link.connection?.user ?? "" },
  ...LINK_FIGURES,
];

/** Names what holds the address's messages back, if anything does. */
function diagnose(address: Address, consumers: Link[]): string | undefined {
  if (addressStatus(address) === "No consumer") return "No consumer is attached, so senders get no credit.";
  // A link to an edge router only passes on the state of the consumers behind it.
  const blame = (link: Link): number => (link.connection?.role === "edge" ? 0 : outstanding(link));
  const [worst] = consumers.filter((link) => link.isStalled).sort((a, b) => blame(b) - blame(a));
  if (worst) {
    const who = `Consumer ${worst.connection?.container ?? ""} on router ${worst.router}`;
    return `${who} has ${plural(outstanding(worst), "message")} outstanding and is not settling.`;
  }
  const lackCredit = consumers.length > 0 && consumers.every((link) => linkStatus(link) === "No credit");
  return lackCredit ? "No consumer grants credit, so messages wait." : undefined;
}

export function AddressView({ network, route }: ViewProps): VNode {
  const key = route.address ?? "";
  const [router] = network.routers(route.router);
  const address = router?.addresses.get(key);
  const places = network
    .routers()
    .flatMap((it) => it.addresses.get(key) ?? [])
    .filter((it) => it === address || isInUse(it));
  const links = network
    .routers()
    .flatMap((it) =>
      [...(it.links?.values() ?? [])].filter((link) => link.owningAddr === key && !isProxy(network, link)),
    );
  const consumers = links.filter((link) => link.linkDir === "out");
  const senders = links.filter((link) => link.linkDir === "in");
  const isLoading = network.routers().some((it) => !it.links && !it.error);
  const finding = address ? diagnose(address, consumers) : !isLoading && "The address is not in use on this router.";
  const status = address && addressStatus(address);
  return (
    <>
      <div class="heading">
        <h1>{addressName(key)}</h1>
        {status && <Badge text={status} />}
        <span class="muted grow">{address?.distribution}</span>
        <span class="muted">Measured on</span>
        <nav class="choices" aria-label="Router of the plots">
          {places.map((place) => (
            <a key={place.router} href={href({ ...route, router: place.router })} aria-current={place === address}>
              {place.router}
            </a>
          ))}
        </nav>
      </div>
      {finding && <p class="notice warn">{finding}</p>}
      <div class="plots">
        {[RATE, DEPTH, ...(address?.alertSizeUp ? [SIZE] : []), LATENCY].map((chart) => (
          <Plot key={chart.title} chart={chart} samples={router?.history.get(key) ?? []} />
        ))}
      </div>
      <Table
        title="Consumers"
        columns={COLUMNS}
        rows={consumers}
        largest="Outstanding"
        pageRows={10}
        empty={isLoading ? "Loading…" : "No consumer is attached."}
      />
      <Table
        title="Senders"
        columns={COLUMNS}
        rows={senders}
        pageRows={10}
        empty={isLoading ? "Loading…" : "No sender is attached. Anonymous senders are listed under Links."}
      />
    </>
  );
}
