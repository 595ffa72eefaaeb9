// Chooses the direction of a graph, the size of its nodes and its zoom, so that it fits the space that it has.

import { layOut } from "./layout.js";

export const OVERVIEW = 0; // the level of zoom at which a node has only its name and its rate
const SMALLEST = 0.8; // below this zoom, the details of a node cannot be read
const LANE = 14; // of the thickest edge, with the space beside it
// The sizes of nodes, and the gaps between them. The gaps along the flow have room for the name of a grouping.
const DETAILED = { width: 176, least: 156, narrow: 144, column: 170, height: 102, across: 16, along: 72, loose: 134, down: 56 };
const COMPACT = { width: 140, least: 96, narrow: 104, column: 116, height: 42, across: 12, along: 22, loose: 56, down: 22, isOverview: true };

let cached = { key: "" };

/**
 * The layout of the nodes `names` and the edges `pairs`. `room` has the available `width` and `height`, and the `level`
 * of zoom, which is null to fit. `text` has the additional space that a long `name` or `overviewName` needs, and that
 * the labels of edges need in a flow that goes `along` or `down`. It is cached, because it does not depend on the statistics.
 */
export function shapeOf(names, pairs, room, text) {
  const key = JSON.stringify([names, pairs, room, text]);
  if (cached.key !== key) cached = { ...choose(names, pairs, room, text), key };
  return cached;
}

function choose(names, pairs, { width, height, level }, text) {
  const fit = (shape) => ({ ...shape, zoom: Math.min(1, width / shape.width, height / shape.height) });
  const bothWays = (sizes) => [sideways, downwards].map((direction) => fit(direction(names, pairs, width, sizes)));
  const detailed = bothWays({ ...DETAILED, height: DETAILED.height + text.name, along: Math.max(DETAILED.along, text.along), down: DETAILED.down + text.down });
  const readable = detailed.find(({ zoom }) => zoom >= SMALLEST);
  if (readable && level !== OVERVIEW) return { ...readable, zoom: level ?? readable.zoom };
  const compact = bothWays({ ...COMPACT, height: COMPACT.height + text.overviewName });
  const overview = compact.find(({ down }) => down === readable?.down) ?? compact.toSorted((a, b) => b.zoom - a.zoom)[0];
  // The direction stays the same at all levels, so that users do not lose their place.
  return level ? { ...detailed.find(({ down }) => down === overview.down), zoom: level } : overview;
}

/** The space for one edge, such that all edges of a component fit on a `side` of this length. */
function laneOn(side, pairs) {
  const most = Math.max(1, ...[0, 1].flatMap((end) => [...Map.groupBy(pairs, (pair) => pair[end]).values()].map((group) => group.length)));
  return Math.min(LANE, (side - 14) / most);
}

function sideways(names, pairs, room, sizes) {
  const lane = laneOn(sizes.height, pairs);
  const layout = layOut(names, pairs, { size: sizes.height, gap: sizes.across, widest: 6, lane });
  const { layers, breadth } = layout;
  const width = Math.max(room, layers * sizes.least + (layers - 1) * sizes.along);
  const gaps = Math.max(1, layers - 1);
  const node = Math.min(sizes.width, (width - gaps * sizes.along) / layers);
  const gap = Math.min(Math.max(sizes.along, sizes.loose), (width - layers * node) / gaps);
  return { ...layout, isOverview: sizes.isOverview, down: false, node, tall: sizes.height, lane, step: node + gap, width: layers * node + (layers - 1) * gap, height: breadth };
}

/** On a narrow screen the flow goes down, with few components per row. */
function downwards(names, pairs, room, sizes) {
  const lane = laneOn(sizes.narrow, pairs);
  const widest = Math.max(2, Math.floor(room / sizes.column));
  const most = Math.min(sizes.width, (room - 30) / widest - 10);
  const layOutAt = (node) => ({ ...layOut(names, pairs, { size: node, gap: 10, widest, lane, room }), node });
  const roomy = layOutAt(most);
  const layout = roomy.breadth <= room ? roomy : layOutAt(sizes.narrow);
  const step = sizes.height + sizes.down;
  return { ...layout, isOverview: sizes.isOverview, down: true, tall: sizes.height, lane, step, width: layout.breadth, height: layout.layers * step - sizes.down };
}
