// The flow on the cluster: the dialog that deploys it, its health and rates, and the live results of its sinks.

import { h } from "./dom.js";
import { call } from "./flows.js";
import { verdict } from "./health.js";
import { ask, poll, Stream, tell } from "./live.js";
import { Tap } from "./tap.js";
import { linkOf, problem, sentence, status, words } from "./words.js";

const TAPS = 3; // a browser has only six connections to a server

export class Deploy {
  constructor(page) {
    Object.assign(this, { page, stream: null, taps: new Map(), asked: null });
    this.stop = poll("/api/topologies", () => (page.draft.topology ? 2 : 0.2), ({ topologies }) => this.watch(topologies.some((one) => one.name === page.draft.topology)), () => {});
  }

  close() {
    this.stop();
    this.watch(false);
  }

  /** The statistics of the running flow. While workers start, they would only say that it is degraded. */
  get now() {
    return this.stream?.problem || this.isDeploying ? null : this.stream?.now;
  }

  get path() {
    return `/api/topologies/${encodeURIComponent(this.page.draft.topology)}`;
  }

  watch(isRunning) {
    if (isRunning) this.stream ??= new Stream(this.page.draft.topology, this.page.draw);
    else if (this.stream && !this.asked?.busy) {
      for (const open of [this.stream, ...this.taps.values()]) open.close();
      this.stream = null;
      this.taps.clear();
      this.page.draw();
    }
  }

  /** Whether the step is a sink of the running flow. Other steps run inside components that several of them share. */
  runs(step) {
    return !!this.now && step.kind !== "source" && Object.hasOwn(this.now.components, step.component);
  }

  status() {
    const { now } = this;
    if (!now) return h("span", { class: "status" }, this.isDeploying ? "deploying" : "not running");
    return [verdict(now.health), now.status !== "ACTIVE" && status(now.status), h("a", { href: linkOf(now.name) }, "Watch or stop it")];
  }

  /** The worst of what is wrong with the running flow. */
  finding() {
    const [found] = this.now?.health.findings ?? [];
    return found && h("p", { class: `finding ${found.verdict}` }, "On the cluster: ", words(found.text, null, (name) => linkOf(this.now.name, name)));
  }

  tap(component) {
    const tap = this.taps.get(component) ?? new Tap(this.path, this.page.draw);
    tap.results.isPlain = true;
    this.taps.delete(component);
    this.taps.set(component, tap);
    for (const old of [...this.taps.values()].slice(0, -TAPS)) old.close();
    return tap.start({ component });
  }

  results({ component }) {
    if (!this.taps.has(component)) this.tap(component);
    const { failed, source, results } = this.taps.get(component);
    return [failed && problem(failed), results.view() ?? h("p", { class: "none" }, source ? "Waiting for rows. Only those that arrive from now on are shown." : "No row has arrived since you began to watch."),
      !source && h("p", { key: "ended", class: "none" }, this.now.drained && "The flow has read all its input. ", h("button", { type: "button", onclick: () => this.tap(component) }, "Watch again"))];
  }

  open() {
    this.page.flush();
    this.asked = { dropped: [], overwrite: false, replaces: !!this.stream };
    this.request(true);
  }

  async request(isDryRun) {
    const { asked, page } = this;
    const { draft } = page;
    Object.assign(asked, { busy: isDryRun ? "Checking what a deploy would do …" : "Deploying …", failed: null });
    page.draw();
    try {
      await draft.queue;
      if (isDryRun) asked.replaces = (await ask("/api/topologies")).topologies.some((one) => one.name === draft.topology);
      const order = { name: draft.name, text: draft.text, version: draft.file.version, overwrite: asked.overwrite, replace: asked.replaces, drop_state: asked.dropped };
      if (isDryRun) asked.found = await call("deploy", { ...order, dry_run: true });
      else {
        this.isDeploying = true;
        await this.submit(order).finally(() => { this.isDeploying = false; });
      }
    } catch (error) {
      asked.failed = error;
    }
    asked.busy = "";
    page.draw();
  }

  /** It starts paused until its sinks are tapped. Otherwise a short file would be through before anybody has looked. */
  async submit(order) {
    const { page } = this;
    const sinks = page.draft.steps.filter((step) => step.component && step.kind !== "source");
    const shown = sinks.find((step) => step.name === page.chosen) ?? sinks[0];
    try {
      const { version } = await call("deploy", { ...order, inactive: true });
      page.draft.file = { name: order.name, text: order.text, version };
    } catch (error) {
      if (error.status === 504) await tell(`${this.path}/activate`, {}).catch(() => {}); // it was accepted, but is slow to start
      throw error;
    }
    try {
      for (const tap of this.taps.values()) tap.close();
      await Promise.all([...new Set([shown, ...sinks])].slice(0, TAPS).map((step) => this.tap(step.component)));
      await ask(`${this.path}/stacks`); // workers answer in order, so they have heard of the taps by then
    } finally {
      await tell(`${this.path}/activate`, {});
    }
    this.watch(true);
    page.choose(shown.name);
    page.rows.showLive();
    this.asked = null;
  }

  dialog() {
    const { asked, page } = this;
    if (!asked) return null;
    const { found, busy, failed, dropped, replaces } = asked;
    const again = (change) => () => { Object.assign(asked, change); this.request(true); };
    const order = ["refused", "dropped", "starts over", "keeps nothing", "continues"];
    const outcomes = (found?.components ?? []).filter((one) => one.result !== "keeps nothing" || one.why).sort((a, b) => order.indexOf(a.result) - order.indexOf(b.result));
    const outcome = ({ component, result, why, fix }) => h("li", { class: ["refused", "dropped"].includes(result) && "bad" },
      h("strong", null, component || page.name), ` ${result}`, why.startsWith("with ") ? ` ${why}` : why && h("small", null, sentence(why), fix && ` ${sentence(fix)}`),
      result === "refused" && component && h("button", { type: "button", class: "danger", disabled: !!busy, onclick: again({ dropped: [...dropped, component] }) }, "Drop its state"));
    const isNotable = ({ result }) => result === "refused" || (replaces && result !== "continues");
    const keeping = outcomes.filter((one) => one.component && ["continues", "refused"].includes(one.result)).map((one) => one.component);
    const afresh = again({ isAfresh: !asked.isAfresh, dropped: asked.isAfresh ? [] : [...new Set([...dropped, ...keeping])] });
    const title = replaces ? `Replace the running ${page.name}` : `Deploy ${page.name}`;
    const isUnused = failed?.message.includes("nothing to run");
    return h("dialog", { key: "deploy", class: "wide", "aria-label": title, ref: (dialog) => dialog.showModal(), onclose: () => { if (this.asked === asked) this.asked = null; page.draw(); } },
      h("h2", null, title), busy && h("p", { role: "status" }, busy),
      found && !failed && [!busy && h("p", null, found.refused ? "The cluster would refuse this version, because state would be lost." : `The cluster would accept this flow. Deploy saves ${page.name}.sql, and ${replaces ? "replaces the running version" : "starts it from the beginning of its sources"}.`),
        h("ul", { class: "outcomes" }, outcomes.filter(isNotable).map(outcome)),
        !outcomes.every(isNotable) && h("details", { key: "details" }, h("summary", null, replaces ? "What continues with its state" : "The components that it runs as"),
          h("ul", { class: "outcomes" }, outcomes.filter((one) => !isNotable(one)).map(outcome))),
        replaces && h("label", { key: "afresh" }, h("input", { type: "checkbox", checked: !!asked.isAfresh, disabled: !!busy, onchange: afresh }),
          "Start from the beginning: drop all state, read the sources again, and write their results again.")],
      failed && problem(isUnused ? { message: "this flow writes its rows nowhere", fix: "Add a sink after its last step." } : failed),
      h("p", { key: "command", class: "facts" }, "In a terminal, in the folder of the flows: ", h("code", null, `rainband submit ${/^[\w.-]+$/.test(page.name) ? `${page.name}.sql` : `'${page.name}.sql'`}${replaces ? " --replace" : ""}${dropped.map((name) => ` --drop-state ${name}`).join("")}`)),
      h("footer", { key: "footer" }, h("button", { key: "cancel", type: "button", onclick: (event) => event.target.closest("dialog").close() }, "Cancel"),
        failed?.code === "file_changed" && h("button", { type: "button", class: "danger", onclick: again({ overwrite: true }) }, "Overwrite the file"),
        h("button", { key: "sure", type: "button", class: "sure", disabled: !!busy || !!failed || !found || found.refused, onclick: () => this.request(false) }, replaces ? "Replace" : "Deploy")));
  }
}
