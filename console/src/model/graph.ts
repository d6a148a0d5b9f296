// Derives the network's graph from the routers' connections.

import { type Connection, isAlerting, type Link } from "./entities";
import type { Network } from "./network";
import type { Router } from "./router";

/** An interior router with more edge routers shows them as one node. */
const EDGES_DRAWN_MAX = 8;

export interface Vertex {
  id: string;
  label: string;
  kind: "interior" | "standalone" | "edge" | "broker";
  /** The router whose connections a click on the vertex shows. */
  opens: string;
  router?: Router;
  alerts: number;
}

export interface Arc {
  from: string;
  to: string;
  cost?: number;
  /** Messages per second from `from` to `to`, and the other way. */
  forward: number;
  backward: number;
  /** The end whose counters are used, so that no message counts twice. */
  measuredAt?: string;
}

export interface Graph {
  vertices: Vertex[];
  arcs: Arc[];
}

/** Whether a Ringway edge attached this link for its consumers. A Ringway interior also counts it on the downlink. */
function isEdgeSubscription({ connection, linkDir, linkName, owningAddr }: Link): boolean {
  return connection?.role === "edge" && linkDir === "out" && /^edge\.\d+\/(.*)/s.exec(linkName)?.[1] === owningAddr;
}

export function graphOf(network: Network): Graph {
  const vertices = new Map<string, Vertex>();
  const arcs = new Map<string, Arc>();
  const add = (id: string, kind: Vertex["kind"], label: string = id, opens: string = id): string => {
    const [router] = network.routers(id);
    if (!vertices.has(id)) {
      const alerts = [...(router?.addresses.values() ?? [])].filter(isAlerting).length;
      vertices.set(id, { id, kind, label, opens, router, alerts });
    }
    return id;
  };

  const addPeers = (router: Router, isEdge: boolean): void => {
    const connections = [...router.connections.values()];
    const edges = connections.filter((connection) => connection.role === "edge").length;
    const ends = ({ role, container }: Connection): string[] => {
      if (role === "route-container") return [router.id, add(`broker ${container}`, "broker", container, router.id)];
      if (!network.known.has(container)) return [];
      if (role === "inter-router") return [router.id, add(container, "interior")].sort();
      if (role !== "edge") return [];
      if (isEdge) return [router.id, add(container, "interior")];
      if (edges <= EDGES_DRAWN_MAX) return [add(container, "edge"), router.id];
      return [add(`edges ${router.id}`, "edge", `${edges} edge routers`, router.id), router.id];
    };
    const measured = new Map<string, Arc>();
    for (const connection of connections) {
      const [from, to] = ends(connection);
      if (from === undefined || to === undefined) continue;
      const arc: Arc = arcs.get(`${from}\n${to}`) ?? { from, to, forward: 0, backward: 0 };
      arcs.set(`${from}\n${to}`, arc);
      // Each end announces its own cost, and the higher one applies.
      const cost = Number(connection.properties["qd.inter-router-cost"] ?? 1);
      if (connection.role === "inter-router") arc.cost = Math.max(arc.cost ?? 1, cost);
      if (router.hasLinkRates) arc.measuredAt ??= router.id;
      if (arc.measuredAt === router.id) measured.set(connection.identity, arc);
    }
    const links = [...(router.links?.values() ?? [])];
    const isRingway = links.some((link) => link.creditWindow >= 0);
    for (const link of links) {
      if (isRingway && isEdgeSubscription(link)) continue;
      const arc = measured.get(String(link.connectionId));
      if (!arc || link.linkType === "router-control") continue;
      arc[(link.linkDir === "out") === (arc.from === router.id) ? "forward" : "backward"] += link.rate ?? 0;
    }
  };

  for (const mode of ["standalone", "interior", "edge"] as const) {
    for (const router of network.routers().filter((it) => it.summary?.mode === mode)) {
      if (mode === "edge" && !vertices.has(router.id) && router.id !== network.home) continue;
      add(router.id, mode);
      addPeers(router, mode === "edge");
    }
  }
  // A fixed order gives a stable layout.
  const sorted = <T>(map: Map<string, T>): T[] => [...map].sort(([a], [b]) => a.localeCompare(b)).map(([, it]) => it);
  return { vertices: sorted(vertices), arcs: sorted(arcs) };
}
