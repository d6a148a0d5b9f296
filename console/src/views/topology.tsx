// The network as a graph with costs and rates, and a table of its routers.

import { graphlib, layout } from "@dagrejs/dagre";
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { type Column, figure, Table } from "../components/table";
import { bytes, compact, duration, plural } from "../format";
import { type Arc, graphOf, type Vertex } from "../model/graph";
import type { Router } from "../model/router";
import { href, type ViewProps } from "../route";

const BOX = { width: 150, height: 56 };
const LABEL = { width: 60, height: 52 };
const NAME_LENGTH_MAX = 17;
/** A graph that would have to shrink further scrolls instead. */
const SCALE_MIN = 0.7;

interface Point {
  x: number;
  y: number;
}

const COLUMNS: Column<Router>[] = [
  {
    title: "Router",
    layout: "medium",
    value: (it) => it.id,
    show: (it) => <a href={href({ view: "addresses", router: it.id })}>{it.id}</a>,
  },
  { title: "Mode", value: (it) => it.summary?.mode },
  { title: "Version", value: (it) => it.summary?.version },
  figure("Connections", (it) => it.summary && it.connections.size),
  figure("In/s", (it) => it.summary?.rateIn, "Messages per second from senders"),
  figure("Out/s", (it) => it.summary?.rateOut, "Messages per second to consumers"),
  figure("Transit/s", (it) => it.summary?.rateTransit, "Messages per second to other routers"),
  figure("Memory", (it) => it.summary?.residentMemory || undefined, undefined, bytes),
  figure("Uptime", (it) => it.summary?.uptimeSeconds, undefined, duration),
];

/** `shape` is the JSON of the vertex ids and of the arcs' ends. */
function arrange(shape: string): InstanceType<typeof graphlib.Graph> {
  const [ids, ends]: [string[], [number, number][]] = JSON.parse(shape);
  const graph = new graphlib.Graph().setGraph({
    rankdir: "LR",
    ranksep: 64,
    nodesep: 36,
    edgesep: 36,
    marginx: 20,
    marginy: 24,
  });
  // By index, because peers choose the ids.
  for (const index of ids.keys()) graph.setNode(String(index), { ...BOX });
  for (const [from, to] of ends) graph.setEdge(String(from), String(to), { ...LABEL, labelpos: "c" });
  if (ids.length > 0) layout(graph);
  return graph;
}

function Box({ vertex, at }: { vertex: Vertex; at: Point }): VNode {
  const { label, kind, router, alerts } = vertex;
  const clients = [...(router?.connections.values() ?? [])].filter(({ role }) => role === "normal").length;
  const detail = router?.error ? "no data" : router?.summary && plural(clients, "client");
  return (
    <a
      href={href({ view: alerts > 0 ? "alerts" : "connections", router: vertex.opens })}
      aria-label={`${kind} ${label}`}
    >
      <g class={`vertex ${kind}`} transform={`translate(${at.x} ${at.y})`}>
        <title>{label}</title>
        <rect
          x={-BOX.width / 2}
          y={-BOX.height / 2}
          {...BOX}
          rx={{ edge: 28, broker: 2, interior: 10, standalone: 10 }[kind]}
        />
        <text class="name" y={-3}>
          {label.length > NAME_LENGTH_MAX ? `${label.slice(0, NAME_LENGTH_MAX - 1)}…` : label}
        </text>
        <text y={15}>{detail ? `${kind} · ${detail}` : kind}</text>
        {alerts > 0 && (
          <g class="alarm" transform={`translate(${BOX.width / 2 - 6} ${4 - BOX.height / 2})`}>
            <title>{plural(alerts, "alert")}</title>
            <circle r={11} />
            <text y={4}>!</text>
          </g>
        )}
      </g>
    </a>
  );
}

function Line({ arc, points, at }: { arc: Arc; points: Point[]; at: Point }): VNode {
  const path = points.map(({ x, y }, index) => {
    const from = points[index - 1];
    return from ? `C${(from.x + x) / 2},${from.y} ${(from.x + x) / 2},${y} ${x},${y}` : `M${x},${y}`;
  });
  const [forward, backward] = [Math.round(arc.forward), Math.round(arc.backward)];
  const rates = [forward && `${compact(forward)}/s →`, backward && `← ${compact(backward)}/s`].filter(Boolean);
  return (
    <g class={rates.length > 0 ? "arc busy" : "arc"}>
      <path d={path.join(" ")} stroke-width={Math.max(1.5, Math.log10(1 + forward + backward))} />
      {rates.map((rate, index) => (
        <text key={rate} class="rate" x={at.x} y={at.y + 6 - 15 * (rates.length - index)}>
          {rate}
        </text>
      ))}
      {arc.cost !== undefined && (
        <text x={at.x} y={at.y + 17}>
          cost {arc.cost}
        </text>
      )}
    </g>
  );
}

export function Topology({ network }: ViewProps): VNode {
  const { vertices, arcs } = graphOf(network);
  const ids = vertices.map(({ id }) => id);
  const shape = JSON.stringify([ids, arcs.map(({ from, to }) => [ids.indexOf(from), ids.indexOf(to)])]);
  const graph = useMemo(() => arrange(shape), [shape]);
  const { width = 0, height = 0 } = graph.graph() as Partial<typeof BOX>;
  const node = (id: string): string => String(ids.indexOf(id));
  const centre = (id: string): Point => graph.node(node(id)) as Point;
  const line = (arc: Arc): VNode => {
    const edge = graph.edge(node(arc.from), node(arc.to)) as Point & { points: Point[] };
    // The line runs level under its label.
    const level = [-1, 1].map((sign) => ({ x: edge.x + (sign * LABEL.width) / 2, y: edge.y }));
    const via = edge.points.slice(1, -1).flatMap((point) => (point.x === edge.x ? level : point));
    const side = (id: string, sign: number): Point => ({ x: centre(id).x + (sign * BOX.width) / 2, y: centre(id).y });
    return (
      <Line key={`${arc.from}\n${arc.to}`} arc={arc} at={edge} points={[side(arc.from, 1), ...via, side(arc.to, -1)]} />
    );
  };
  return (
    <>
      <section class="card graph" aria-label="Topology">
        <svg
          viewBox={`0 0 ${width} ${height}`}
          style={{ minWidth: `${SCALE_MIN * width}px`, maxWidth: `${1.15 * width}px` }}
        >
          <title>Routers and brokers, with messages per second between them</title>
          {arcs.map(line)}
          {vertices.map((vertex) => (
            <Box key={vertex.id} vertex={vertex} at={centre(vertex.id)} />
          ))}
        </svg>
      </section>
      <Table title="Routers" columns={COLUMNS} rows={network.routers()} empty="Loading…" />
    </>
  );
}
