// A small drawing for each kind of step, and for each group of connectors. They are strokes on a grid of 16 by 16.

import { h } from "./dom.js";

const PATHS = {
  "Try it out": "M9 1.5 3.5 9H8l-1 5.5L12.5 7H8z",
  Files: "M3.5 1.5h6l3 3v10h-9zM9.5 1.5v3h3",
  Databases: "M2.5 4c0-3 11-3 11 0s-11 3-11 0v8c0 3 11 3 11 0V4M2.5 8c0 3 11 3 11 0",
  "Topics and queues": "M1.5 4.5h13v7h-13zM5 4.5v7M8 4.5v7M11 4.5v7",
  Network: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13c-4 4-4 9 0 13 4-4 4-9 0-13M1.5 8h13",
  Others: "M6 1.5v3M10 1.5v3M4 4.5h8V7a4 4 0 0 1-8 0zM8 11v3.5",
  filter: "M2 2.5h12L9.5 8v4.5l-3 1.5V8z",
  compute: "M3 5h4M5 3v4M9.5 5h4M3.5 9.5l3 3M6.5 9.5l-3 3M9.5 10h4M9.5 12.5h4",
  split: "M1.5 8h13M6 8c3 0 2-5 5-5h3.5M6 8c3 0 2 5 5 5h3.5",
  window: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M8 4.5V8l2.5 1.5",
  total: "M12.5 4.5v-2h-9L8.5 8l-5 5.5h9v-2",
  top: "M2 3.5h12M2 8h8M2 12.5h4",
  join: "M5.5 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8M10.5 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8",
  lookup: "M6.5 2a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10 10l4 4",
  merge: "M1.5 3H4c3 0 2 5 5 5h5.5M1.5 13H4c3 0 2-5 5-5",
  python: "M2.5 4l4 4-4 4M8.5 12.5h5",
  sql: "M5 4 1.5 8 5 12M11 4l3.5 4L11 12M9 3l-2 10",
};

/** The icon of a form. */
export const icon = (form) =>
  h("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: PATHS[form?.group || form?.kind] ?? PATHS.Others }));
