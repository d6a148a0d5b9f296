// Connections of clients, brokers and routers.

import type { VNode } from "preact";
import { ROUTER } from "../components/columns";
import { type Column, figure, Table } from "../components/table";
import { duration } from "../format";
import type { Connection } from "../model/entities";
import { href, type ViewProps } from "../route";

const COLUMNS: Column<Connection>[] = [
  {
    title: "Container",
    layout: "wide",
    value: (row) => row.container,
    show: ({ router, identity, container }) => (
      <a href={href({ view: "links", router, connection: identity })}>{container || `C${identity}`}</a>
    ),
  },
  ROUTER,
  { title: "Id", hint: "As in the router's log", value: (row) => `C${row.identity}` },
  { title: "Host", layout: "medium", value: (row) => row.host },
  { title: "Role", layout: "medium", value: (row) => `${row.role}, ${row.dir}` },
  {
    title: "User",
    layout: "medium",
    value: (row) => row.user,
    show: (row) => <span title={row.sasl}>{row.user || "–"}</span>,
  },
  { title: "Encryption", value: (row) => row.sslProto || "none" },
  figure("Open for", (row) => row.uptimeSeconds, undefined, duration),
];

export function Connections({ network, route }: ViewProps): VNode {
  const rows = network.routers(route.router).flatMap((router) => [...router.connections.values()]);
  return <Table title="Connections" columns={COLUMNS} rows={rows} empty="No connections." />;
}
