// Addresses that are above a threshold, and the threshold events since the page was opened.

import type { VNode } from "preact";
import { addressColumn, ROUTER, statusColumn } from "../components/columns";
import { type Column, figure, Table } from "../components/table";
import { bytes, clock, count } from "../format";
import type { Address, ThresholdEvent } from "../model/entities";
import type { ViewProps } from "../route";
import { addressStatus } from "./addresses";

const ACTIVE: Column<Address>[] = [
  addressColumn((row) => row.key),
  ROUTER,
  figure("Depth", (row) => row.depthMessages),
  figure("Threshold", (row) => row.alertCountUp || undefined),
  figure("Size", (row) => row.depthBytes, undefined, bytes),
  figure("Size threshold", (row) => row.alertSizeUp || undefined, undefined, bytes),
  statusColumn(addressStatus),
];

function amount(title: string, value: (event: ThresholdEvent) => number): Column<ThresholdEvent> {
  return { title, value, layout: "number", show: (event) => (event.unit === "bytes" ? bytes : count)(value(event)) };
}

const EVENTS: Column<ThresholdEvent>[] = [
  addressColumn((event) => event.key),
  ROUTER,
  amount("Depth", (event) => event.depth),
  amount("Threshold", (event) => event.threshold),
  { title: "Unit", layout: "number", value: (event) => event.unit },
  figure("Time", (event) => event.time, undefined, clock),
  statusColumn((event) => (event.isRaised ? "Raised" : "Cleared")),
];

export function Alerts({ network, route }: ViewProps): VNode {
  const events = network.events.filter((event) => !route.router || event.router === route.router);
  const empty = network.routers(route.router).every((it) => it.isLoaded || it.error)
    ? "No address is above its alertCountUp or alertSizeUp."
    : "Loading…";
  return (
    <>
      <Table
        title="Active alerts"
        columns={ACTIVE}
        rows={network.alerts(route.router)}
        largest="Depth"
        pageRows={10}
        empty={empty}
      />
      <Table
        title="Threshold events"
        columns={EVENTS}
        rows={events}
        largest="Time"
        empty="No threshold has been crossed since this page was opened."
      />
    </>
  );
}
