// The health of the open topology, which the heading of each of its tabs shows.

import { poll } from "./live.js";

let watched = { name: null, now: null, stop: () => {} };

/** The statistics of the watched topology, or null while they are unknown. */
export const watchedStatistics = () => watched.now;

/** Keeps those statistics up to date. `name` is null on pages that need none. */
export function watchHealth(name, draw) {
  if (name === watched.name) return;
  watched.stop();
  const show = (now) => { watched.now = now; draw(); };
  watched = { name, now: null, stop: name ? poll(`/api/topologies/${encodeURIComponent(name)}`, 2, show, () => show(null)) : () => {} };
}
