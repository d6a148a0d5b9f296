"""The measurements of perf/compare. Peers take turns, and every figure is a median over the rounds."""

import sys
from contextlib import ExitStack
from dataclasses import dataclass

import report
from common import cpu_of, latency_of, median, save, throughput_of
from peers import Figures, Peer, Target, start_all
from shapes import Shape

PERCENTILES = {"p50": "p50", "p90": "p90", "p99": "p99", "p99_9": "p99.9"}
# Offered rates, as fractions of the slowest peer's capacity and of each other peer's.
FRACTIONS_OF_SLOWEST = (0.1, 0.25, 0.5, 0.8)
FRACTIONS_OF_OTHERS = (0.25, 0.5, 0.8)
Runs = dict[str, list[Figures]]


@dataclass
class Comparison:
    peers: dict[str, Peer]
    rounds: int
    seconds: float

    def _interleave(self, targets: dict[str, Target], arguments: list[str]) -> Runs:
        timing = ["--duration", str(self.seconds), "--warm-up", str(min(1, self.seconds / 3))]
        runs: Runs = {name: [] for name in targets}
        for target in targets.values():
            # The first messages pay for route computation and lazily loaded code.
            target.measure([*arguments, "--count", "50"])
        for _ in range(self.rounds):
            for name, target in targets.items():
                figures = target.measure([*arguments, *timing])
                if figures["lost"] or not figures["messages"]:
                    print(f"  {name}: {figures['lost']} lost, {figures['messages']} measured", file=sys.stderr)
                runs[name].append(figures)
        return runs

    def cpu(self, shapes: list[Shape]) -> None:
        """Measure CPU time per message under saturation."""
        results: dict[str, Runs] = {}
        for shape in shapes:
            print(shape.title, file=sys.stderr)
            with ExitStack() as stack:
                results[shape.title] = self._interleave(start_all(self.peers, shape, stack), shape.load.split())
        path = save("shapes", {"figures": results})
        first, *others = self.peers
        rows, rates = [], []
        series: report.Series = {name: [] for name in self.peers}
        for row, (title, runs) in enumerate(results.items()):
            costs = {name: cost for name in runs if (cost := median(runs[name], cpu_of))}
            cells = [title, report.number(costs.get(first))]
            for name in others:
                ratio = f" ({costs[name] / costs[first]:.1f}x)" if name in costs and first in costs else ""
                cells.append(report.number(costs.get(name)) + ratio)
            rows.append(cells)
            throughput = {name: median(runs[name], throughput_of) for name in runs}
            rates.append([title, *(report.number(throughput.get(name)) for name in self.peers)])
            for name, cost in costs.items():
                series[name].append((cost, row))
        report.table(f"{path}-throughput", ["Messages per second", *self.peers], rates)
        report.table(path, ["CPU time per message, µs", *self.peers], rows)
        report.dot_plot(path, "CPU time per message, µs (lower is better)", list(results), series)

    def _sweep(self, shape: Shape) -> tuple[dict[str, float], dict[int, Runs]]:
        """Return each peer's capacity, and the runs at each offered rate of the peers that can sustain it."""
        with ExitStack() as stack:
            targets, arguments = start_all(self.peers, shape, stack), shape.load.split()
            floods = self._interleave(targets, arguments)
            capacity = {name: median(runs, throughput_of) for name, runs in floods.items()}
            ranked = sorted(filter(None, capacity.values()))
            rates = {round(most * part) for most in ranked[:1] for part in FRACTIONS_OF_SLOWEST}
            rates |= {round(most * part) for most in ranked[1:] for part in FRACTIONS_OF_OTHERS}
            sweep = {}
            for rate in sorted(rates):
                able = {name: target for name, target in targets.items() if rate < capacity[name]}
                # The load polls, so that its own wake-ups are not measured.
                sweep[rate] = self._interleave(able, [*arguments, "--rate", str(rate), "--busy-poll", "1000"])
            return capacity, sweep

    def latency(self, shapes: list[Shape]) -> None:
        """Measure latency percentiles against the offered rate."""
        results, rows = {}, []
        panels: dict[str, report.Series] = {}
        for shape in shapes:
            print(shape.title, file=sys.stderr)
            capacity, sweep = self._sweep(shape)
            results[shape.title] = {"capacity": capacity, "rates": sweep}
            for rate, name, runs in ((rate, *item) for rate in sweep for item in sweep[rate].items()):
                values = {label: median(runs, latency_of(key)) for key, label in PERCENTILES.items()}
                offered = [f"{rate:,}", name, f"{rate / capacity[name]:.0%}"]
                rows.append([shape.title, *offered, *map(report.number, values.values())])
                for label, value in values.items():
                    panel = panels.setdefault(f"{shape.title}: {label}, µs", {peer: [] for peer in self.peers})
                    panel[name] += [(rate, value)] if value else []
        path = save("latency-by-rate", {"figures": results})
        report.table(path, ["Latency, µs", "Messages/s", "Peer", "Of its capacity", *PERCENTILES.values()], rows)
        report.latency_plot(path, len(PERCENTILES), panels)
