// Places the components of a graph in layers from spouts to sinks, with few crossings. Pure.

/**
 * `nodes` are names, and `edges` pairs of names. Cycles are allowed. `across` and `along` are the size of a node and the
 * smallest gap, as [size, gap], in the direction of a layer and of the flow. At most `widest` nodes share a layer.
 * `lane` is the space for an edge that passes a layer. A layer that fits into `room` stays within it.
 * Returns {layers, breadth, places: {name: {layer, at}}, ways: [[{layer, at}, ...], ...]}: the centres across the flow,
 * and the points on the way of each edge.
 */
export function layOut(nodes, edges, { size, gap, widest, lane, room = Infinity }) {
  const forward = withoutCycles(nodes, edges);
  const layerOf = layered(nodes, forward, widest);
  const layers = [];
  for (const name of nodes) (layers[layerOf.get(name)] ??= []).push({ id: name, size, gap, near: [] });
  const all = new Map(layers.flat().map((node) => [node.id, node]));
  const ways = forward.map(([source, target], index) => {
    const way = [all.get(source)];
    for (let layer = layerOf.get(source) + 1; layer < layerOf.get(target); layer += 1) {
      const bend = { id: `${index}/${layer}`, size: lane, gap: 0, near: [], bend: true };
      layers[layer].push(bend);
      way.push(bend);
    }
    way.push(all.get(target));
    way.slice(1).forEach((node, position) => { node.near.push(way[position]); way[position].near.push(node); });
    return way;
  });
  layers.forEach((layer, number) => layer.forEach((node, position) => Object.assign(node, { layer: number, order: position })));
  order(layers);
  place(layers, room);
  const least = Math.min(...layers.flat().map((node) => node.at - node.size / 2));
  const point = (node) => ({ layer: node.layer, at: node.at - least });
  return {
    layers: layers.length,
    breadth: Math.max(...layers.flat().map((node) => node.at + node.size / 2)) - least,
    places: Object.fromEntries(nodes.map((name) => [name, point(all.get(name))])),
    ways: ways.map((way, index) => (forward[index].turned ? way.toReversed() : way).map(point)),
  };
}

/** The edges, with those that close a cycle reversed. */
function withoutCycles(nodes, edges) {
  const state = new Map();
  const out = new Map(nodes.map((name) => [name, []]));
  const result = edges.map(([source, target]) => [source, target]);
  edges.forEach(([source, target], index) => out.get(source).push([target, index]));
  const visit = (name) => {
    state.set(name, "open");
    for (const [target, index] of out.get(name)) {
      if (state.get(target) === "open") {
        result[index].reverse();
        result[index].turned = true;
      } else if (!state.has(target)) visit(target);
    }
    state.set(name, "done");
  };
  // From the spouts first, so that the reversed edge is the one that leads back.
  const targets = new Set(edges.map(([, target]) => target));
  for (const name of [...nodes.filter((name) => !targets.has(name)), ...nodes]) if (!state.has(name)) visit(name);
  return result.map((edge) => edge);
}

/** The layer of each node, which is after the layers of its sources. At most `widest` nodes share a layer. */
function layered(nodes, edges, widest) {
  const layerOf = new Map();
  const sources = new Map(nodes.map((name) => [name, new Set()]));
  for (const [source, target] of edges) if (source !== target) sources.get(target).add(source);
  const filled = [];
  let left = nodes;
  while (left.length) {
    const ready = left.filter((name) => [...sources.get(name)].every((source) => layerOf.has(source)));
    for (const name of ready) {
      let layer = Math.max(-1, ...[...sources.get(name)].map((source) => layerOf.get(source))) + 1;
      while ((filled[layer] ?? 0) >= widest) layer += 1;
      filled[layer] = (filled[layer] ?? 0) + 1;
      layerOf.set(name, layer);
    }
    left = left.filter((name) => !layerOf.has(name));
  }
  return layerOf;
}

/** Sort each layer by the places of its neighbours, back and forth, and keep the order with the fewest crossings. */
function order(layers) {
  let best = Infinity;
  let kept = [];
  for (let round = 0; round < 12; round += 1) {
    const found = crossings(layers);
    if (found < best) [best, kept] = [found, layers.map((layer) => layer.toSorted((a, b) => a.order - b.order))];
    const down = round % 2 === 0;
    for (const layer of down ? layers : layers.toReversed()) {
      for (const node of layer) {
        const near = node.near.filter((other) => (down ? other.layer < node.layer : other.layer > node.layer));
        node.wish = near.length ? mean(near.map((other) => other.order)) : node.order;
      }
      layer.sort((a, b) => a.wish - b.wish || a.order - b.order).forEach((node, position) => { node.order = position; });
    }
  }
  kept.forEach((layer, number) => { layers[number] = layer; layer.forEach((node, position) => { node.order = position; }); });
}

function crossings(layers) {
  let found = 0;
  for (const layer of layers) {
    const ends = layer.flatMap((node) =>
      node.near.filter((other) => other.layer > node.layer).map((other) => ({ from: node.order, to: other.order })));
    ends.sort((a, b) => a.from - b.from || a.to - b.to);
    for (let later = 1; later < ends.length; later += 1) {
      for (let before = 0; before < later; before += 1) if (ends[before].to > ends[later].to && ends[before].from < ends[later].from) found += 1;
    }
  }
  return found;
}

/** The centres across the flow. Each node is as near to its neighbours as the others in its layer allow. */
function place(layers, room) {
  for (const layer of layers) {
    let at = 0;
    layer.forEach((node, position) => { at += position ? apart(layer[position - 1], node) : 0; node.at = at; });
    for (const node of layer) node.at -= at / 2;
  }
  for (let round = 0; round < 16; round += 1) {
    for (const layer of round % 2 ? layers.toReversed() : layers) {
      const wishes = layer.map((node) => (node.near.length ? weighted(node) : node.at));
      settle(layer, wishes, room);
    }
  }
}

/** The ideal place of a node, from its neighbours. The bends of a long edge should be in line. */
function weighted(node) {
  const weights = node.near.map((other) => (node.bend && other.bend ? 8 : 1));
  const total = weights.reduce((a, b) => a + b, 0);
  return node.near.reduce((sum, other, index) => sum + other.at * weights[index], 0) / total;
}

const apart = (a, b) => (a.size + b.size) / 2 + Math.max(a.gap, b.gap);
const mean = (values) => values.reduce((a, b) => a + b, 0) / values.length;

/** The places nearest to the ideal ones that keep order and distance (least squares: pool adjacent violators). */
function settle(layer, wishes, room) {
  const blocks = [];
  let offset = 0;
  layer.forEach((node, position) => {
    offset += position ? apart(layer[position - 1], node) : 0;
    node.offset = offset;
    blocks.push({ sum: wishes[position] - offset, nodes: [node] });
    while (blocks.length > 1) {
      const [last, before] = [blocks.at(-1), blocks.at(-2)];
      if (before.sum / before.nodes.length <= last.sum / last.nodes.length) break;
      blocks.pop();
      before.sum += last.sum;
      before.nodes.push(...last.nodes);
    }
  });
  const first = (layer[0].size - room) / 2;
  const last = Math.max(first, (room - layer.at(-1).size) / 2 - offset);
  for (const { sum, nodes } of blocks) {
    const at = Math.max(first, Math.min(last, sum / nodes.length));
    for (const node of nodes) node.at = at + node.offset;
  }
}
