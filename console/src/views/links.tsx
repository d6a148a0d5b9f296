// All links, or those of one connection.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { addressColumn, LINK_FIGURES, PEER, ROUTER } from "../components/columns";
import { type Column, Table } from "../components/table";
import { isInternal, type Link } from "../model/entities";
import { isProxy } from "../model/network";
import { href, type ViewProps } from "../route";

function kind({ linkType, linkDir }: Link): string {
  if (linkType !== "endpoint") return `${linkDir}, ${linkType}`;
  return linkDir === "in" ? "sender" : "consumer";
}

function carriesClientMessages({ linkType, owningAddr, connection }: Link): boolean {
  if (connection?.role === "edge" && !owningAddr) return false;
  return linkType === "endpoint" && !(owningAddr && isInternal(owningAddr));
}

const COLUMNS: Column<Link>[] = [
  addressColumn((link) => link.owningAddr),
  PEER,
  ROUTER,
  { title: "Kind", value: kind },
  ...LINK_FIGURES,
];

export function Links({ network, route }: ViewProps): VNode {
  const [showsInternal, setShowsInternal] = useState(false);
  const { connection } = route;
  const routers = network.routers(route.router);
  const rows = routers
    .flatMap((router) => [...(router.links?.values() ?? [])])
    .filter((link) =>
      connection
        ? String(link.connectionId) === connection
        : showsInternal || (carriesClientMessages(link) && !isProxy(network, link)),
    );
  const empty = routers.some((router) => !router.links && !router.error) ? "Loading…" : "No links.";
  return (
    <Table
      title={connection ? `Links of connection C${connection}` : "Links"}
      columns={COLUMNS}
      rows={rows}
      empty={empty}
    >
      {connection ? (
        <a href={href({ view: "links" })}>Show all links</a>
      ) : (
        <label>
          <input type="checkbox" checked={showsInternal} onChange={() => setShowsInternal(!showsInternal)} /> Show
          internal
        </label>
      )}
    </Table>
  );
}
