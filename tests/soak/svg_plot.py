"""Line charts over time as one SVG document."""
from xml.sax.saxutils import escape

WIDTH, HEIGHT, LEFT, TOP, BOTTOM, RIGHT = 900, 210, 60, 30, 30, 170
COLORS = ["#0072b2", "#d55e00", "#56b4e9", "#e69f00"]


def text(x, y, content, attributes=""):
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content)}</text>'


def chart(title, minutes, series, marks):
    end = max(minutes[-1], 1e-9)
    highest = max(max(values) for values in series.values()) or 1

    def x(minute):
        return LEFT + minute / end * (WIDTH - LEFT - RIGHT)

    def y(value):
        return HEIGHT - BOTTOM - value / highest * (HEIGHT - TOP - BOTTOM)

    yield text(LEFT, TOP - 12, title, 'font-weight="bold"')
    for quarter in range(5):
        value, minute = highest * quarter / 4, end * quarter / 4
        yield f'<path d="M{x(0):.0f} {y(value):.0f}H{x(end):.0f}" stroke="#ddd"/>'
        yield text(LEFT - 6, y(value) + 4, f"{value:.1f}", 'text-anchor="end"')
        yield text(x(minute), y(0) + 16, f"{minute:.1f} min", 'text-anchor="middle"')
    for label, minute in marks.items():
        yield f'<path d="M{x(minute):.0f} {TOP}V{y(0):.0f}" stroke="#888" stroke-dasharray="4"/>'
        yield text(x(minute) + 4, TOP + 12, label, 'fill="#666"')
    for index, (label, values) in enumerate(series.items()):
        points = " ".join(f"{x(m):.1f},{y(v):.1f}" for m, v in zip(minutes, values))
        yield f'<polyline points="{points}" fill="none" stroke="{COLORS[index]}" stroke-width="1.5"/>'
        yield text(x(end) + 12, TOP + 12 + 16 * index, label, f'fill="{COLORS[index]}"')


def render(minutes, charts, marks):
    """`charts` maps a title to at most four named series, each with one value per entry of `minutes`.
    `marks` maps a label to the minute of a vertical line."""
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT * len(charts)}" '
        'font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="white"/>'
    ]
    for index, (title, series) in enumerate(charts.items()):
        lines += [f'<g transform="translate(0 {index * HEIGHT})">', *chart(title, minutes, series, marks), "</g>"]
    return "\n".join(lines + ["</svg>\n"])
