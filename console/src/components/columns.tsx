// Columns and cells that several views share.

import type { VNode } from "preact";
import { addressName, type Link, outstanding } from "../model/entities";
import { href } from "../route";
import { type Column, figure } from "./table";

const TONES: Record<string, string> = {
  Alert: "bad",
  Raised: "bad",
  Stalled: "bad",
  "No credit": "warn",
  "No consumer": "warn",
  Flowing: "good",
  Cleared: "good",
};

export function Badge({ text }: { text: string }): VNode {
  return <span class={`badge ${TONES[text] ?? ""}`}>{text}</span>;
}

export function statusColumn<Row>(status: (row: Row) => string): Column<Row> {
  return {
    title: "Status",
    layout: "medium",
    value: status,
    show: (row) => status(row) && <Badge text={status(row)} />,
  };
}

export function addressColumn<Row extends { router: string }>(key: (row: Row) => string): Column<Row> {
  return {
    title: "Address",
    layout: "wide",
    value: (row) => addressName(key(row)),
    show: (row) =>
      key(row) ? (
        <a href={href({ view: "address", router: row.router, address: key(row) })}>{addressName(key(row))}</a>
      ) : (
        <span class="muted">any</span>
      ),
  };
}

export const ROUTER: Column<{ router: string }> = { title: "Router", value: (row) => row.router };

export const PEER: Column<Link> = {
  title: "Container",
  layout: "wide",
  value: (link) => link.connection?.container ?? "",
  show: ({ router, connectionId, connection }) => (
    <a href={href({ view: "links", router, connection: connectionId })}>
      {connection?.container || `C${connectionId}`}
      {connection?.role === "edge" && <span class="muted"> ({connection.dir === "in" ? "edge" : "uplink"})</span>}
    </a>
  ),
};

export const LINK_FIGURES: Column<Link>[] = [
  figure("Messages/s", (link) => link.rate),
  figure("Credit", (link) => link.creditAvailable, "Messages that may be sent on the link now"),
  figure<Link>("Outstanding", outstanding, "Messages that wait for the link or are not settled"),
  statusColumn(linkStatus),
];

export function linkStatus(link: Link): string {
  if (link.isStalled) return "Stalled";
  if (link.rate) return "Flowing";
  if (link.creditAvailable === 0 && link.zeroCreditSeconds > 0) return "No credit";
  return link.rate === undefined ? "" : "Idle";
}
