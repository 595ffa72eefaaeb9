"""Draws a topology as SVG, for notebooks. Tuples flow downwards."""

from __future__ import annotations

from html import escape

from rainband.topology.plan import ComponentPlan, InputPlan, Plan

WIDTH, HEIGHT = 220, 46
GAP_X, GAP_Y = 24, 44
MARGIN = 12
CHARACTERS_MAX = 32
LINE = "#64748b"
ON_A_LINE = 'text-anchor="middle" stroke="white" stroke-width="5" paint-order="stroke"'

Point = tuple[float, float]


def svg_of(plan: Plan) -> str:
    """A box for each component, and an arrow with the grouping for each subscription."""
    components = [one for one in plan.components.values() if one.kind != "system"]
    places: dict[str, Point] = {}
    depths: dict[str, int] = {}
    for one in sorted(components, key=lambda one: -one.level):
        depths[one.id] = 1 + max([depths.get(each.component, -1) for each in one.inputs], default=-1)
    rows = [[one for one in components if depths[one.id] == depth] for depth in sorted(set(depths.values()))]
    width = max(map(len, rows)) * (WIDTH + GAP_X) - GAP_X + 2 * MARGIN
    height = len(rows) * (HEIGHT + GAP_Y) - GAP_Y + 2 * MARGIN
    for number, row in enumerate(rows):
        # Below their inputs, so that few arrows cross.
        row.sort(key=lambda one: [places[each.component][0] for each in one.inputs if each.component in places])
        for index, one in enumerate(row):
            x = width / 2 + (index - (len(row) - 1) / 2) * (WIDTH + GAP_X)
            places[one.id] = x, MARGIN + number * (HEIGHT + GAP_Y)
    edges = {(each.component, one.id): each for one in components for each in one.inputs}
    arrows = [arrow(places[source], places[target], each) for (source, target), each in edges.items()]
    boxes = [box(one, places[one.id]) for one in components]
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        f'font-family="sans-serif" font-size="11" fill="#0f172a"><title>{escape(plan.name)}</title>'
        f'<rect width="100%" height="100%" fill="white"/>{"".join(arrows + boxes)}</svg>'
    )


def arrow(source: Point, target: Point, subscription: InputPlan) -> str:
    (x1, y1), (x2, y2) = (source[0], source[1] + HEIGHT), target
    skips_rows = y2 - y1 != GAP_Y and abs(x2 - x1) < WIDTH / 2
    bend = 0.72 * WIDTH if skips_rows else 0  # around the boxes between
    label = f"by {', '.join(subscription.fields)}" if subscription.fields else subscription.kind
    return (
        f'<path d="M{x1} {y1} C{x1 + bend} {y1 + 20} {x2 + bend} {y2 - 26} {x2} {y2 - 6}" fill="none" stroke="{LINE}"/>'
        f'<path d="M{x2} {y2} l-4 -7 h8 z" fill="{LINE}"/>'
        f'<text x="{(x1 + x2) / 2}" y="{y1 + 23}" fill="{LINE}" {ON_A_LINE}>{short(label)}</text>'
    )


def box(component: ComponentPlan, place: Point) -> str:
    x, y = place
    fill = "#dcfce7" if component.kind == "spout" else "#dbeafe" if component.stateful else "#f1f5f9"
    name = component.id + f" ({component.tasks} tasks)" * (component.tasks > 1)
    kind = component.type_name.rpartition(":")[2]
    return (
        f'<g text-anchor="middle"><title>{escape(name)}: {escape(kind)}</title>'
        f'<rect x="{x - WIDTH / 2}" y="{y}" width="{WIDTH}" height="{HEIGHT}" rx="6" fill="{fill}" stroke="{LINE}"/>'
        f'<text x="{x}" y="{y + 19}" font-weight="bold">{short(name)}</text>'
        f'<text x="{x}" y="{y + 36}">{short(kind)}</text></g>'
    )


def short(text: str) -> str:
    return escape(text if len(text) <= CHARACTERS_MAX else text[: CHARACTERS_MAX - 1] + "…")
