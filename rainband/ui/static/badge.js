// The health of the open topology, which the heading of each of its tabs shows.

import { findKilled, isNotFound } from "./killed.js";
import { poll } from "./live.js";

let watched = { name: null, now: null, killed: null, stop: () => {} };

/** The statistics of the watched topology, or null while they are unknown. */
export const watchedStatistics = () => watched.now;

/** What Nimbus keeps of the watched topology if that was killed, or else null. */
export const watchedKill = () => watched.killed;

/** Keeps both up to date. `name` is null on pages that need neither. */
export function watchHealth(name, draw) {
  if (name === watched.name) return;
  watched.stop();
  const own = { name, now: null, killed: null };
  const show = (now, killed) => { Object.assign(own, { now, killed }); draw(); };
  const explain = async (error) => show(null, isNotFound(error) ? await findKilled(name) : null);
  own.stop = name ? poll(`/api/topologies/${encodeURIComponent(name)}`, 2, (now) => show(now, null), explain) : () => {};
  watched = own;
}
