"""Writes results as Markdown tables and, with gnuplot, as SVG plots."""

import subprocess
from pathlib import Path

# Okabe and Ito's palette, which stays distinct with colour blindness.
COLOURS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9"]
# Points by series name.
Series = dict[str, list[tuple[float, float]]]


def number(value: float | None) -> str:
    if value is None:
        return "-"
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def table(path: str, heading: list[str], rows: list[list[str]]) -> None:
    """Print a table and write it to PATH.md."""
    lines = [heading, ["---"] + ["--:"] * (len(heading) - 1), *rows]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    text = "".join(f"| {' | '.join(map(str.ljust, line, widths))} |\n" for line in lines)
    Path(f"{path}.md").write_text(text)
    print(text)


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def plot(series: Series, style: str) -> str:
    """Return a plot command with its data."""
    clauses, data = [], ""
    for index, (name, points) in enumerate(series.items()):
        if points:
            colour, marker = COLOURS[index % len(COLOURS)], 5 + 2 * (index % 5)
            clauses.append(f"'-' with {style} pointtype {marker} linecolor '{colour}' title {quoted(name)}")
            data += "".join(f"{x} {y}\n" for x, y in points) + "e\n"
    return f"plot {', '.join(clauses)}\n{data}" if clauses else ""


def draw(path: str, height: int, script: str) -> None:
    head = f"set terminal svg size 960,{height} font 'sans-serif,13' background 'white' noenhanced\n"
    head += f"set encoding utf8; set grid; set pointsize 0.7; set output {quoted(path + '.svg')}\n"
    try:
        subprocess.run(["gnuplot"], input=head + script, text=True, check=True)
    except FileNotFoundError:
        print("No plot: gnuplot is missing (Debian: gnuplot-nox)")


def dot_plot(path: str, label: str, rows: list[str], series: Series) -> None:
    """Draw points (value, row number) on a logarithmic axis, where equal distances are equal ratios."""
    tics = ", ".join(f"{quoted(row)} {index}" for index, row in enumerate(rows))
    script = f"set ytics ({tics}); set yrange [{len(rows) - 0.5}:-0.5]; set logscale x; set xlabel {quoted(label)}\n"
    draw(path, 110 + 26 * len(rows), script + "set key tmargin horizontal\n" + plot(series, "points"))


def latency_plot(path: str, columns: int, panels: dict[str, Series]) -> None:
    """Draw a grid of panels of (messages per second, microseconds), all on the same latency axis."""
    rows = len(panels) // columns
    values = [y for series in panels.values() for points in series.values() for _, y in points] or [1]
    script = f"set logscale xy; set yrange [{min(values) / 2}:{max(values) * 10}]; set format x '%.0s%c'\n"
    script += "set format y '%.0s%c'; set xlabel 'Offered messages/s'; set key top left samplen 1\n"
    script += f"set multiplot layout {rows},{columns}\n"
    script += "".join(f"set title {quoted(title)}\n{plot(series, 'linespoints')}" for title, series in panels.items())
    draw(path, 300 * rows, script + "unset multiplot\n")
