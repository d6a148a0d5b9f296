"""The measurements of perf/compare. Peers take turns, and every figure is a median over the rounds."""

import sys
from contextlib import ExitStack
from dataclasses import dataclass
from subprocess import SubprocessError

import report
from common import cpu_of, latency_of, median, save, throughput_of
from peers import Figures, Peer, Target, start_all
from shapes import Shape

PERCENTILES = {"p50": "p50", "p90": "p90", "p99": "p99", "p99_9": "p99.9"}
# Offered rates, as fractions of the slowest peer's capacity and of each other peer's.
FRACTIONS_OF_SLOWEST = (0.1, 0.25, 0.5, 0.8)
FRACTIONS_OF_OTHERS = (0.25, 0.5, 0.8)
# Time allowed for a run to connect and to drain.
GRACE_SECONDS = 40
Runs = dict[str, list[Figures]]


@dataclass
class Comparison:
    peers: dict[str, Peer]
    rounds: int
    seconds: float

    def _interleave(self, targets: dict[str, Target], loads: dict[str, str], rounds: int) -> Runs:
        """Run each peer's load in turn. A peer whose load fails is left out."""
        runs: Runs = {name: [] for name in loads}
        for _ in range(rounds):
            for name in list(runs):
                try:
                    runs[name].append(targets[name].measure(loads[name].split(), 4 * self.seconds + GRACE_SECONDS))
                except SubprocessError as error:
                    print(f"  {name} is left out: {type(error).__name__}", file=sys.stderr)
                    del runs[name]
        return runs

    def _measure(self, targets: dict[str, Target], loads: dict[str, str]) -> Runs:
        runs = self._interleave(targets, loads, self.rounds)
        for name, figures in runs.items():
            if lost := sum(run["lost"] for run in figures):
                print(f"  {name}: {lost} messages did not arrive", file=sys.stderr)
        return runs

    def _saturate(self, targets: dict[str, Target], shape: Shape) -> Runs:
        """Measure fixed numbers of messages to the end. A time window would charge a peer for those it has queued."""
        # The first run pays for route computation and lazily loaded code. The second finds the number.
        ready = self._interleave(targets, dict.fromkeys(targets, f"{shape.load} --count 50"), 1)
        trial = dict.fromkeys(ready, f"{shape.load} --duration {self.seconds} --warm-up 0")
        counts = {name: max(runs[0]["sent"], 50) for name, runs in self._interleave(targets, trial, 1).items()}
        return self._measure(targets, {name: f"{shape.load} --count {count}" for name, count in counts.items()})

    def cpu(self, shapes: list[Shape]) -> None:
        """Measure CPU time per message under saturation."""
        results: dict[str, Runs] = {}
        for shape in shapes:
            print(shape.title, file=sys.stderr)
            with ExitStack() as stack:
                results[shape.title] = self._saturate(start_all(self.peers, shape, stack), shape)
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
            targets = start_all(self.peers, shape, stack)
            floods = self._saturate(targets, shape)
            capacity = {name: median(runs, throughput_of) for name, runs in floods.items()}
            ranked = sorted(filter(None, capacity.values()))
            rates = {round(most * part) for most in ranked[:1] for part in FRACTIONS_OF_SLOWEST}
            rates |= {round(most * part) for most in ranked[1:] for part in FRACTIONS_OF_OTHERS}
            # The load polls, so that its own wake-ups are not measured.
            load = f"{shape.load} --duration {self.seconds} --warm-up {min(1, self.seconds / 3)} --busy-poll 1000"
            sweep = {}
            for rate in sorted(rates):
                able = [name for name, most in capacity.items() if rate < most]
                sweep[rate] = self._measure(targets, dict.fromkeys(able, f"{load} --rate {rate}"))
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
