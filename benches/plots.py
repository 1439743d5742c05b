#!/usr/bin/env python3
"""Draws the comparison with etcd in docs/benchmarks.md as a chart. Run it whenever that page's table of operations changes."""
import argparse
from dataclasses import dataclass
from html import escape

from figures import place_of
from ycsb import ROOT

WIDTH = 900
LABEL_WIDTH = 370
BAR_WIDTH = 205
PANEL_WIDTH = 265
ROW_HEIGHT = 24
TOP = 40


@dataclass
class Panel:
    title: str
    column: str
    color: str


PANELS = [Panel("Throughput (higher is better)", "Throughput ratio", "#1f77a8"),
          Panel("CPU time (lower is better)", "CPU ratio", "#b8621b")]


def read_table(name: str) -> dict[str, dict[str, str]]:
    """The cells of a marked table, by the row's label and the column's title."""
    found = place_of(name).search((ROOT / "docs/benchmarks.md").read_text())
    if not found:
        raise SystemExit(f"docs/benchmarks.md has no table that is marked {name}")
    head, _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in found[0].splitlines()[2:])
    return {row[0]: dict(zip(head, row, strict=True)) for row in rows}


def text(x: float, y: float, content: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{escape(content)}</text>'


def draw_panel(panel: Panel, left: int, cells: list[str]) -> list[str]:
    unit = BAR_WIDTH / max(1.0, *map(float, cells))
    bottom = TOP + ROW_HEIGHT * len(cells)
    shapes = [text(left, TOP - 16, panel.title)]
    for row, cell in enumerate(cells):
        top = TOP + row * ROW_HEIGHT
        length = float(cell) * unit
        shapes.append(f'<rect x="{left}" y="{top}" width="{length:.0f}" height="16" fill="{panel.color}"/>')
        shapes.append(text(left + length + 5, top + 13, cell))
    shapes.append(f'<path d="M{left + unit:.0f} {TOP - 6}V{bottom}" stroke="#222" stroke-dasharray="3"/>')
    shapes.append(text(left + unit, bottom + 16, "etcd = 1", "middle"))
    return shapes


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    table = read_table("operations")
    height = TOP + ROW_HEIGHT * len(table) + 28
    shapes = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13">',
              "<title>Kontiki's throughput and CPU time per operation, relative to etcd</title>",
              f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>']
    shapes += [text(LABEL_WIDTH - 10, TOP + row * ROW_HEIGHT + 13, label, "end") for row, label in enumerate(table)]
    for number, panel in enumerate(PANELS):
        shapes += draw_panel(panel, LABEL_WIDTH + number * PANEL_WIDTH, [cells[panel.column] for cells in table.values()])
    (ROOT / "docs/benchmarks.svg").write_text("\n".join([*shapes, "</svg>\n"]))


if __name__ == "__main__":
    main()
