// The version of the flow that runs: how the canvas differs from it, and the buttons that stop, start and roll it back.

import { button } from "./controls.js";
import { h } from "./dom.js";
import { call } from "./flows.js";
import { dayAndClock } from "./format.js";
import { tell, watchForSilence } from "./live.js";
import { Rollback } from "./panels/rollback.js";
import { linkOf, problem } from "./words.js";

const LOOK_MS = 1500;
const NAMED = 4;

export class Running {
  constructor(page) {
    Object.assign(this, { page, found: null, failed: null, refused: null, looking: Promise.resolve(), waiting: 0 });
    this.timer = setInterval(() => document.hidden || this.waiting || this.look(), LOOK_MS);
  }

  close() {
    clearInterval(this.timer);
    this.isClosed = true;
  }

  /** The running version, if there is one. */
  get version() {
    return this.found?.versions.at(-1);
  }

  /** Stands for the version on the canvas. */
  get shown() {
    return JSON.stringify([this.page.draft.text, [...this.page.draft.entered]]);
  }

  /** The step of that name in the running version. */
  step(name) {
    return this.found?.steps.find((step) => step.name === name);
  }

  /** "added" or "changed" if the step on the canvas is not the one that runs. */
  difference({ name, module }) {
    return this.found?.differences.find((one) => one.name === name || (module && one.name === `${module}.py`))?.how;
  }

  /** Asks the server. The questions take turns, so that an old answer never replaces a newer one. */
  look() {
    const { page } = this;
    const { draft } = page;
    this.waiting += 1;
    return this.looking = this.looking.then(async () => {
      if (!draft.file) return;
      this.compared = this.shown;
      const answer = call("running", { name: draft.name, text: draft.text, parameters: Object.fromEntries(draft.entered) });
      const found = await watchForSilence(answer, (error) => { this.failed = error; page.draw(); });
      if (this.isClosed) return;
      Object.assign(this, { found, failed: null });
      draft.topology = found.topology;
      if (this.version) draft.setValues({ runningValues: found.parameters });
      page.deploy.watch(!!this.version);
      // A deploy that outlived its page has saved the file after this page had opened it.
      const saved = found.last_deploy?.file_version;
      if (saved && saved !== draft.file.version && !draft.isChanged && !draft.waiting && !page.deploy.isSending) await page.reopen();
    }).catch((error) => { this.failed = error; }).finally(() => { this.waiting -= 1; page.draw(); });
  }

  async order(action) {
    this.refused = await tell(`${this.page.deploy.path}/${action}`, {}).then(() => null, (error) => error);
    this.page.draw();
  }

  view() {
    const { page, version } = this;
    if (!this.waiting && this.compared !== this.shown) this.look();
    const failed = this.failed ?? (!page.deploy.isDeploying && page.deploy.outage);
    if (failed) return h("div", { key: "unknown" }, problem(failed, "Until then, the status of this flow is unknown."));
    return [this.lastDeploy(), version && !page.deploy.isDeploying && this.bar(version), this.refused && h("div", { key: "refused" }, problem(this.refused))];
  }

  bar({ number, started_at: since, rollback_to: again }) {
    const { page, found: { text, differences, versions, parameters } } = this;
    const { now } = page.deploy;
    const isStopped = now?.status === "INACTIVE";
    const which = `Version ${number}${again ? `, a rollback to version ${again},` : ""} ${isStopped ? "is stopped" : now?.drained ? "has finished" : `has been running since ${dayAndClock(since)}`}.`;
    const named = differences.slice(0, NAMED).map(({ name, how }) => `${name || "other statements"} (${how})`).join(", ") + (differences.length > NAMED ? ", …" : "");
    const rollBack = () => { this.rollback = new Rollback(page.draft.topology, versions.at(-2), page.draw, () => { this.rollback = null; this.look(); page.draw(); }); };
    return h("section", { key: "running", class: text === null || differences.length ? "running finding degraded" : "running finding", "aria-label": "On the cluster" },
      h("p", { role: "status" }, h("strong", null, which), " ",
        text === null ? "The running topology has the same name, but was not deployed from a flow." : differences.length ? `Undeployed changes: ${named}.` : "No undeployed changes.",
        Object.keys(parameters).length > 0 && [" Running values: ", Object.entries(parameters).map(([name, value], at) => [at > 0 && ", ", h("code", null, `$${name} = ${value}`)]), "."]),
      h("div", { class: "actions" }, differences.length > 0 && button("Differences", () => { this.isComparing = true; page.draw(); }, { key: "differences" }),
        button(isStopped ? "Start" : "Stop", () => this.order(isStopped ? "activate" : "deactivate"),
          { key: "stop", disabled: !isStopped && now?.status !== "ACTIVE", title: isStopped ? "Resume where it left off" : "Pause the sources and keep the state" }),
        button("Roll back", rollBack, { key: "back", disabled: versions.length < 2, title: versions.length < 2 && "There is no earlier version" }),
        h("a", { key: "page", class: "button", href: linkOf(page.draft.topology) }, "Monitor")));
  }

  /** A deploy may fail after its dialog is gone. Then its text was not saved, so it can be opened from here. */
  lastDeploy() {
    const { page } = this;
    const last = this.found?.last_deploy;
    if (page.deploy.asked) return null;
    if (page.deploy.isDeploying) return h("p", { key: "deploying", class: "running finding", role: "status" }, "A deploy is in progress. It continues even if you close this page.");
    if (!last?.problem || last.ended_at === this.dismissed || last.ended_at < this.version?.started_at) return null;
    return h("div", { key: "last" }, problem({ ...last.problem, message: `the deploy at ${dayAndClock(last.ended_at)} failed: ${last.problem.message}` }),
      h("p", { class: "actions" }, last.text !== page.draft.text && button("Open its SQL", () => this.open(last.text)), button("Dismiss", () => { this.dismissed = last.ended_at; page.draw(); })));
  }

  /** As an edit, so that it can be undone, and the file stays as it is. */
  open(text) {
    this.isComparing = false;
    this.page.edit({ do: "type", text });
  }

  dialog() {
    if (this.rollback) return this.rollback.view();
    if (!this.isComparing || !this.version) return null;
    const { differences, text } = this.found;
    const close = () => { this.isComparing = false; this.page.draw(); };
    const line = (one) => h("span", { class: { "-": "gone", "+": "new" }[one[0]] }, `${one[0]} ${one.slice(1)}`);
    return h("dialog", { key: "differences", class: "wide", "aria-label": "Differences", ref: (dialog) => dialog.showModal(), onclose: close },
      h("h2", null, `Differences from version ${this.version.number}`), h("p", { class: "facts" }, "Lines marked - are running on the cluster. Lines marked + are your undeployed changes."),
      differences.map(({ name, how, lines }) => [h("h3", null, `${name || "Other statements"}: ${how}`), h("pre", { class: "changes" }, lines.map(line))]),
      h("footer", null, differences.some(({ name }) => !name.endsWith(".py")) && button("Open the running version", () => { this.page.draft.setValues({ entered: new Map() }); this.open(text); }, { title: "Undo restores your changes to the text" }), button("Close", close, { class: "sure" })));
  }
}
