// The flow on the cluster: the dialog that deploys it, and its live statistics.

import { button } from "./controls.js";
import { h } from "./dom.js";
import { call } from "./flows.js";
import { Handover, review } from "./panels/handover.js";
import { cureOf } from "./panels/health.js";
import { describeKill, isNotFound } from "./killed.js";
import { ask, poll, Stream } from "./live.js";
import { blockingMistakes, mistakeView } from "./mistakes.js";
import { isFinished, linkOf, problem, status, verdict, words } from "./words.js";

const OWNS = "option.owns_table";
const ADD_SINK = "Add one after the last step. For a live table or chart, use SQLite, which needs no server.";

const quoteForShell = (word) => (/^[\w.=/-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

const startsOver = (asked) => !asked.replaces || asked.handover.startsOver;

/** The edits for the tables that the user has chosen to empty. The flow gets them only once it is deployed. */
const emptyingEdits = (asked) => (startsOver(asked) ? [...asked.emptied] : []).map((step) => ({ do: "fill", step, values: { [OWNS]: "true" } }));

export class Deploy {
  constructor(page) {
    Object.assign(this, { page, stream: null, asked: null, errors: [] });
  }

  close() {
    this.watch(false);
  }

  get isDeploying() {
    return this.isSending || this.page.running.found?.last_deploy?.ended_at === null;
  }

  /** The statistics of the running flow. While workers start, they would only say that it is degraded. */
  get now() {
    return this.stream?.problem || this.isDeploying ? null : this.stream?.now;
  }

  /** Why the statistics of a flow that should run are missing, if they are. */
  get outage() {
    return !isNotFound(this.stream?.problem) && this.stream?.problem;
  }

  get path() {
    return `/api/topologies/${encodeURIComponent(this.page.draft.topology)}`;
  }

  watch(isRunning) {
    if (isRunning && !this.stream) {
      this.stream = new Stream(this.page.draft.topology, this.page.draw);
      this.stopPolling = poll(`${this.path}/errors`, () => 3, (found) => { this.errors = found.errors; }, () => {});
    } else if (!isRunning && this.stream) {
      this.stream.close();
      this.stopPolling();
      Object.assign(this, { stream: null, errors: [] });
      this.page.draw();
    }
  }

  status() {
    const { now } = this;
    const { found, failed, version } = this.page.running;
    if (!now) return h("span", { class: "status" }, this.isDeploying ? "deploying" : failed || this.outage ? "unknown" : !found || version ? "…" : "not running");
    const isStopped = now.status === "INACTIVE";
    return [!(isStopped && now.health.verdict === "healthy") && verdict(now.health), isStopped ? h("span", { class: "status inactive" }, "stopped") : (now.status !== "ACTIVE" || isFinished(now)) && status(now)];
  }

  /** The worst of what is wrong with the running flow. */
  finding() {
    const [found] = this.now?.health.findings ?? [];
    return found && h("div", { class: `running finding ${found.verdict}` },
      h("p", null, "On the cluster: ", words(found.text, null, (name) => linkOf(this.now.name, name), this.now.labels)), cureOf(this.now, found));
  }

  open() {
    this.page.flush();
    this.asked = { overwrite: false, replaces: !!this.page.running.version, emptied: new Set(), typed: new Map(), mistakes: [], handover: new Handover(() => this.request(true)) };
    this.request(true);
  }

  async request(isDryRun) {
    const { asked, page } = this;
    const { draft } = page;
    if (asked.busy && !isDryRun) return; // a button is disabled only with the next frame, which a double click can beat
    Object.assign(asked, { busy: isDryRun ? "Checking what a deploy would do …" : "Deploying. This continues even if you close the page …", failed: null });
    page.draw();
    try {
      const hasValues = () => draft.parameters.every((name) => Object.hasOwn(draft.values, name));
      await draft.applyInputs();
      if (isDryRun) await page.running.look(); // which finds the name of the topology, and the running values
      await draft.previewing;
      asked.mistakes = hasValues() ? blockingMistakes(draft) : [];
      if (!hasValues() || asked.mistakes.length > 0) {
        Object.assign(asked, { busy: "", found: null });
        page.draw();
        return;
      }
      if (isDryRun) {
        if (page.running.failed) throw page.running.failed;
        const { topologies, killed = [] } = await ask("/api/topologies");
        asked.killed = killed.find((one) => one.name === draft.topology);
        asked.resumes = !!asked.killed?.only_copy_of;
        asked.replaces = asked.resumes || topologies.some((one) => one.name === draft.topology);
      }
      let { text } = draft;
      for (const edit of emptyingEdits(asked)) ({ text } = await call("edit", { name: draft.name, text, edit }));
      const order = { name: draft.name, text, version: draft.file.version, overwrite: asked.overwrite, replace: asked.replaces, drop_state: asked.handover.dropState, rename_state: asked.handover.renameState, keep_state: asked.handover.keepState, parameters: draft.values };
      if (isDryRun) [asked.found, asked.now] = [await call("deploy", { ...order, samples: draft.samples, dry_run: true }), asked.resumes ? { components: {} } : asked.replaces && await ask(this.path)];
      else await this.submit(order, asked);
    } catch (error) {
      asked.failed = error;
    }
    asked.busy = "";
    page.draw();
  }

  async submit(order, asked) {
    const { page } = this;
    this.isSending = true;
    const noteSaved = async (version) => {
      page.draft.file = { name: order.name, text: order.text, version };
      for (const edit of emptyingEdits(asked)) await page.draft.edit(edit);
      page.draft.inputs.forgetApplied();
    };
    try {
      await noteSaved((await call("deploy", order)).version);
    } catch (error) {
      // A flow that fails after the cluster has accepted it has been saved.
      await page.running.look();
      const last = page.running.found?.last_deploy;
      if (last?.file_version && last.text === order.text) await noteSaved(last.file_version);
      throw error;
    } finally {
      await page.running.look();
      this.isSending = false;
    }
    if (this.asked !== asked) return; // the user has closed the dialog, and works on
    const sinks = page.draft.steps.filter((step) => step.component && step.kind !== "source");
    page.choose((sinks.find((step) => step.name === page.chosen) ?? sinks[0]).name);
    page.rows.showLive();
    this.asked = null;
  }

  /** A field for each $parameter. What is typed there counts only once the user has confirmed it, and needs another dry run. */
  parameterFields() {
    const { page, asked } = this;
    const { draft } = page;
    if (!draft.parameters.length) return null;
    const enter = (name) => (event) => {
      asked.typed.set(name, event.target.value);
      Object.assign(asked, { found: null, failed: null });
      page.draw();
    };
    const check = (event) => {
      event.preventDefault();
      draft.setValues({ entered: new Map([...draft.entered, ...asked.typed]) });
      this.request(true);
    };
    return h("form", { key: "parameters", class: "parameters", onsubmit: check },
      h("p", null, "This flow has parameters. Previews use these values too."),
      draft.parameters.map((name) => h("label", { key: name }, h("code", null, `$${name}`),
        h("input", { name: `parameter ${name}`, value: asked.typed.get(name) ?? draft.values[name] ?? "", required: true, autocomplete: "off", spellcheck: "false", disabled: !!asked.busy, oninput: enter(name) }))),
      h("button", { key: "check", type: "submit", disabled: !!asked.busy || !!asked.found }, "Use these values"));
  }

  /** Rows of an earlier version would stay in a table beside the new results, unless its sink owns it. */
  emptying() {
    const { page, asked } = this;
    const sinks = page.draft.steps.filter((step) => step.kind === "sink" && !("definition" in step.values) && page.formOf(step)?.fields.some(({ name }) => name === OWNS));
    return sinks.map(({ name, values }) => {
      const owns = values[OWNS] === "true";
      const turn = () => {
        if (!asked.emptied.delete(name)) asked.emptied.add(name);
        this.request(true);
      };
      return h("label", { key: `empty ${name}`, class: asked.replaces ? "choice within" : "choice" }, h("input", { type: "checkbox", name: "empty", checked: owns || asked.emptied.has(name), disabled: owns || !!asked.busy, onchange: turn }),
        h("span", null, h("strong", null, `Empty the ${name} table first`), h("small", null, "Otherwise, any rows of an earlier run stay in the table. This sets owns_table on the sink, which then empties its table whenever the flow starts from the beginning.")));
    });
  }

  /** A change above a sink can spoil its key, and nobody looks at the sink then. */
  warnings() {
    const { draft, running } = this.page;
    const previewed = draft.steps.filter(({ kind, name }) => kind === "sink" && !draft.previews.get(name)?.note_is_about_sample).map(({ name }) => ({ name: `Preview of ${name}`, note: draft.previews.get(name)?.note }));
    return [...previewed, ...running.found?.differences ?? []].filter(({ note }) => note)
      .map(({ name, note }) => h("p", { key: name + note, class: "finding degraded" }, h("strong", null, `${name}: `), note.replace("outputs/TOPOLOGY/", `outputs/${draft.topology}/`)));
  }

  /** The mistakes that block the deploy, each with a button that leads to its step. */
  mistakes() {
    const { asked, page } = this;
    const show = (step) => (event) => {
      event.target.closest("dialog").close();
      page.choose(step);
    };
    return [h("p", { key: "blocked" }, "Correct this before you deploy:"), asked.mistakes.map((mistake) =>
      mistakeView(page, mistake, page.draft.step(mistake.step) ? button("Show", show(mistake.step)) : mistake.line && `(Line ${mistake.line})`))];
  }

  dialog() {
    const { asked, page } = this;
    if (!asked) return null;
    const { found, now, busy, failed, handover, replaces } = asked;
    const title = replaces ? `Replace the ${asked.resumes ? "killed" : (now || this.now)?.status === "INACTIVE" ? "stopped" : (now || this.now)?.drained ? "finished" : "running"} ${page.name}` : `Deploy ${page.name}`;
    const does = !replaces ? "starts it from the beginning of its sources" : asked.resumes ? "continues where it was killed" : now?.status === "INACTIVE" ? "starts it in place of the stopped version" : "replaces the running version";
    const isUnused = failed?.reason === "nothing_to_run";
    const file = quoteForShell(`${page.name}.sql`);
    const name = page.draft.topology && page.draft.topology !== page.name ? ` --name ${page.draft.topology}` : "";
    const values = Object.entries(page.draft.values).map(([name, value]) => ` ${quoteForShell(`${name}=${value}`)}`).join("");
    return h("dialog", { key: "deploy", class: "wide", "aria-label": title, ref: (dialog) => dialog.showModal(), onclose: () => { if (this.asked === asked) this.asked = null; page.draw(); } },
      h("h2", null, title), this.parameterFields(), busy && h("p", { key: "busy", role: "status" }, busy),
      !busy && asked.mistakes.length > 0 && this.mistakes(),
      found && !failed && [!busy && !found.refused && h("p", { key: "accepted" }, `The cluster would accept this flow. ${replaces ? "Replace" : "Deploy"} saves ${page.name}.sql and ${does}.`), this.warnings(), review(found), asked.killed && !replaces && h("p", { key: "killed" }, describeKill(asked.killed)),
        now ? handover.view(found, now, !!busy) : found.components.filter((one) => one.result === "refused").map(({ why, fix }) => h("div", null, problem({ message: why, fix }))),
        startsOver(asked) && this.emptying()],
      isUnused && values ? h("p", { key: "unused", role: "status" }, `Previews now use these values. To deploy, the flow needs a sink. ${ADD_SINK}`)
        : failed && problem(isUnused ? { message: "this flow has no sink", fix: ADD_SINK } : failed),
      h("details", { key: "command" }, h("summary", null, "In a terminal"),
        emptyingEdits(asked).map(({ step }) => h("p", null, "To empty the table first, add ", h("code", null, "owns_table = true"), ` to the options of ${step} in ${page.name}.sql.`)),
        "In the flows folder: ", h("code", null, `rainband submit ${file}${name}${replaces ? " --replace" : ""}${handover.options}${values && ` --${values}`}`)),
      h("footer", { key: "footer" }, h("button", { key: "cancel", type: "button", onclick: (event) => event.target.closest("dialog").close() }, this.isSending ? "Close" : "Cancel"),
        failed?.code === "file_changed" && h("button", { type: "button", class: "danger", onclick: () => { asked.overwrite = true; this.request(true); } }, "Overwrite the file"),
        h("button", { key: "sure", type: "button", class: "sure", disabled: !!busy || !!failed || !found || found.refused, onclick: () => this.request(false) }, replaces ? "Replace" : "Deploy")));
  }
}
