// The flows in the folder, a new one, and those to start from.

import { h } from "./dom.js";
import { poll, tell } from "./live.js";
import { problem, verdict } from "./words.js";

export const call = (route, body = {}) => tell(`/api/flows/${route}`, body);

export const drafts = new Map(); // by name, so that a visit to another page loses nothing

export const linkTo = (name) => `#/flows/${encodeURIComponent(name)}`;

/** The reason why a page cannot be shown. If it is the token, one can be entered. */
export function refusal(error) {
  const enter = (event) => { event.preventDefault(); location.hash = `token=${new FormData(event.target).get("token").trim()}`; };
  return [problem(error), [401, 403].includes(error.status) && h("form", { class: "seek", onsubmit: enter },
    h("label", null, "Token ", h("input", { name: "token", type: "password", autocomplete: "off", required: true })), h("button", null, "Use it"))];
}

/** A page of the editor. It keeps the error of its last action in `failed`. */
export class Page {
  async attempt(action) {
    try {
      await action();
      this.failed = null;
    } catch (error) {
      this.failed = error;
    }
    this.draw();
  }
}

export class FlowsPage extends Page {
  constructor(_, draw) {
    super();
    Object.assign(this, { title: "Flows", draw, running: null });
    const show = (running, outage) => { Object.assign(this, { running, outage }); draw(); };
    this.close = poll("/api/topologies", 3, ({ topologies }) => show(topologies), (error) => show(null, error));
    this.attempt(async () => { this.listed = await call("list"); });
  }

  create(event) {
    event.preventDefault();
    const name = new FormData(event.target).get("name").trim().replace(/\.sql$/, "");
    this.attempt(async () => { await call("open", { name }); location.hash = linkTo(name); });
  }

  start(name) {
    this.attempt(async () => { await call("start", { name }); location.hash = linkTo(name); });
  }

  view() {
    const { folder, flows: files = [], starters = [] } = this.listed ?? {};
    const unsaved = [...drafts.values()].filter((draft) => draft.isChanged).map(({ name }) => name);
    const flows = [...new Set([...files, ...unsaved])];
    return h("article", { class: "flows" }, h("h1", { tabindex: -1 }, "Flows"), this.failed ? refusal(this.failed) : this.outage && problem(this.outage), this.listed && [
      h("p", { class: "facts" }, "A flow reads rows, transforms them step by step, and writes them somewhere. Each flow is a .sql file in ", h("code", null, folder), "."),
      flows.length > 0 && h("ul", { class: "cards" }, flows.map((name) => {
        const running = this.running?.find((one) => one.name === this.listed.topologies[name]);
        return h("li", { key: name }, h("a", { href: linkTo(name) }, h("strong", null, name), running && running.status !== "INACTIVE" ? verdict(running.health) : h("span", null, running ? "stopped" : this.running ? "not running" : "unknown"),
          unsaved.includes(name) && h("span", null, "not saved")));
      })),
      h("h2", null, "Start with an empty canvas"),
      h("form", { class: "seek", onsubmit: (event) => this.create(event) },
        h("label", null, "Flow name ", h("input", { name: "name", required: true, placeholder: "my-flow", autocomplete: "off" })), h("button", { class: "sure" }, "Create")),
      h("h2", null, "Or start from an example"),
      h("ul", { class: "cards" }, starters.map(({ name, title, help }) =>
        h("li", null, h("button", { type: "button", onclick: () => this.start(name) }, h("strong", null, title), h("span", null, help))))),
      h("p", { class: "facts" }, "Examples create their sample data in this folder.")]);
  }
}
