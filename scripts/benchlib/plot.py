"""Draws figures against the number of hosts as an SVG: one small chart for each, with a logarithmic axis of hosts."""

from collections.abc import Mapping, Sequence
from math import log

WIDTH, HEIGHT, MARGIN, COLUMNS = 300, 180, 36, 3


def plot(sizes: Sequence[int], figures: Mapping[str, Sequence[float]]) -> str:
    """Return the picture; `figures` has a value for each size, by the title of its chart."""
    width, height = WIDTH * COLUMNS, HEIGHT * -(-len(figures) // COLUMNS)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" '
        'font-size="12" text-anchor="middle">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
    ]
    for place, (title, values) in enumerate(figures.items()):
        lines.append(f'<g transform="translate({place % COLUMNS * WIDTH} {place // COLUMNS * HEIGHT})">')
        lines += [*_chart(title, sizes, values), "</g>"]
    return "\n".join([*lines, "</svg>\n"])


def _chart(title: str, sizes: Sequence[int], values: Sequence[float]) -> list[str]:
    floor, span = HEIGHT - MARGIN, log(sizes[-1] / sizes[0]) or 1
    xs = [round(MARGIN + (WIDTH - 2 * MARGIN) * log(size / sizes[0]) / span) for size in sizes]
    ys = [round(floor - (floor - MARGIN - 12) * value / max(values)) for value in values]
    points = " ".join(f"{x},{y}" for x, y in zip(xs, ys, strict=True))
    lines = [
        f'<text x="{WIDTH // 2}" y="20" font-weight="bold">{title}</text>',
        f'<path d="M{MARGIN} {floor}H{WIDTH - MARGIN}" stroke="gray"/>',
        f'<polyline points="{points}" fill="none" stroke="steelblue" stroke-width="2"/>',
    ]
    for x, y, size, value in zip(xs, ys, sizes, values, strict=True):
        lines.append(f'<circle cx="{x}" cy="{y}" r="3" fill="steelblue"/><text x="{x}" y="{y - 8}">{value:.3g}</text>')
        lines.append(f'<text x="{x}" y="{floor + 16}" fill="gray">{size:,}{" hosts" * (size == sizes[0])}</text>')
    return lines
