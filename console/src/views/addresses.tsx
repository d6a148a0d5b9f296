// Every address, once for each router on which it is in use.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { addressColumn, ROUTER, statusColumn } from "../components/columns";
import { type Column, figure, Table } from "../components/table";
import { microseconds } from "../format";
import { type Address, isAlerting, isInternal, isInUse } from "../model/entities";
import type { ViewProps } from "../route";

export function addressStatus(address: Address): string {
  if (isAlerting(address)) return "Alert";
  if (address.rateIn || address.rateOut || address.rateTransit) return "Flowing";
  if (address.localInLinks > 0 && address.subscriberCount + address.remoteCount === 0) return "No consumer";
  if (address.rateIn === undefined) return "";
  return address.depthMessages > 0 ? "Waiting" : "Idle";
}

const COLUMNS: Column<Address>[] = [
  addressColumn((row) => row.key),
  ROUTER,
  figure("Senders", (row) => row.localInLinks),
  figure("Consumers", (row) => row.subscriberCount),
  figure("In/s", (row) => row.rateIn, "Messages per second from senders on this router"),
  figure("Out/s", (row) => row.rateOut, "Messages per second to consumers on this router"),
  figure("Depth", (row) => row.depthMessages, "Messages that wait or are not settled"),
  figure("Latency p99", (row) => row.settleMicrosecondsP99 || undefined, "From arrival to settlement", microseconds),
  statusColumn(addressStatus),
];

export function Addresses({ network, route }: ViewProps): VNode {
  const [showsInternal, setShowsInternal] = useState(false);
  const routers = network.routers(route.router);
  const all = routers.flatMap((router) => [...router.addresses.values()]);
  const rows = all.filter((row) => (isInternal(row.key) ? showsInternal : isInUse(row)));
  const empty = routers.every((it) => it.isLoaded || it.error)
    ? "An address appears here when a client attaches to it."
    : "Loading…";
  return (
    <Table title="Addresses" columns={COLUMNS} rows={rows} empty={empty}>
      <label>
        <input type="checkbox" checked={showsInternal} onChange={() => setShowsInternal(!showsInternal)} /> Show
        internal
      </label>
    </Table>
  );
}
