// A time series plot of one address.

import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { clock } from "../format";
import type { Address } from "../model/entities";
import type { Sample } from "../model/router";

const HEIGHT = 150;
const SPAN_SECONDS_MIN = 30;

export interface Chart {
  title: string;
  format(value: number): string;
  series: { label: string; color: string; isThreshold?: boolean; value(address: Address): number | undefined }[];
}

function options({ series, format }: Chart, width: number): uPlot.Options {
  const axis = { stroke: "#7c8799", grid: { stroke: "#7c879926", width: 1 }, ticks: { show: false } };
  return {
    width,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false }, sync: { key: "address" } },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const last = times[times.length - 1] ?? 0;
          return [Math.min(times[0] ?? last, last - SPAN_SECONDS_MIN), last];
        },
      },
      y: { range: (_plot, _min, max) => [0, Math.max(4, 1.15 * (max ?? 0))] },
    },
    axes: [
      { ...axis, size: 26, space: 80, values: (_plot, ticks) => ticks.map((tick) => clock(tick * 1000)) },
      { ...axis, size: 60, space: 24, values: (_plot, ticks) => ticks.map(format) },
    ],
    series: [
      {},
      ...series.map(
        ({ label, color, isThreshold }): uPlot.Series => ({
          label,
          stroke: color,
          width: isThreshold ? 1 : 2,
          dash: isThreshold ? [5, 4] : undefined,
          points: { show: false },
          // Without a cursor the legend shows the latest sample.
          value: ({ data }, _value, index, cursor) => {
            const value = data[index]?.[cursor ?? data[0].length - 1];
            return value == null ? "–" : format(value);
          },
        }),
      ),
    ],
  };
}

export function Plot({ chart, samples }: { chart: Chart; samples: Sample[] }): VNode {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);

  useEffect(() => {
    const target = element.current;
    if (!target) return;
    const created = new uPlot(options(chart, target.clientWidth), [[], ...chart.series.map(() => [])], target);
    const observer = new ResizeObserver(() => created.setSize({ width: target.clientWidth, height: HEIGHT }));
    observer.observe(target);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [chart]);

  useEffect(() => {
    const values = chart.series.map(({ value }) => samples.map(({ address }) => value(address) ?? null));
    plot.current?.setData([samples.map(({ seconds }) => seconds), ...values]);
  }, [chart, samples]);

  return (
    <section class="card plot" aria-label={chart.title}>
      <h2>{chart.title}</h2>
      <div ref={element} />
    </section>
  );
}
