// The text of one flow while it is edited: its steps, its history and its preview. The server makes every edit.

import { call } from "./flows.js";

export const SHOWN_ROWS = 200;
const unsaved = new Map(); // by name, so that a visit to another page loses nothing

addEventListener("beforeunload", (event) => { if ([...unsaved.values()].some((draft) => draft.isChanged)) event.preventDefault(); });

export class Draft {
  /** The draft with unsaved changes, or else a new one. */
  static of(name, draw) {
    if (!unsaved.get(name)?.isChanged) unsaved.set(name, new Draft(name));
    return Object.assign(unsaved.get(name), { draw });
  }

  constructor(name) {
    Object.assign(this, { name, file: null, text: "", steps: [], past: [], future: [], samples: {}, previews: new Map(), errors: [], waiting: 0, rowsMax: SHOWN_ROWS });
    this.columns = new Map(); // the last known ones of each step, which forms offer even while it has an error
    this.parameters = []; // the names of its $parameters
    this.entered = new Map(); // their values, which are not saved with the file
    this.queue = Promise.resolve();
  }

  get isChanged() {
    return !!this.file && this.text !== this.file.text;
  }

  /** The values that were entered for the parameters that the text still has. */
  get values() {
    return Object.fromEntries([...this.entered].filter(([name]) => this.parameters.includes(name)));
  }

  step(name) {
    return this.steps.find((step) => step.name === name);
  }

  /** Each action needs the text that the one before has made. */
  inTurn(action) {
    this.waiting += 1;
    this.draw();
    const done = this.queue.then(action).finally(() => { this.waiting -= 1; this.draw(); });
    this.queue = done.catch(() => {});
    return done;
  }

  open() {
    return this.inTurn(async () => {
      const file = await call("open", { name: this.name });
      if (this.file) this.past.push(this.text);
      await this.show(file.text);
      this.file = file;
      this.preview(false);
    });
  }

  async show(text, edit) {
    const drawn = await call("edit", { name: this.name, text, edit });
    Object.assign(this, { text: drawn.text, steps: drawn.steps, topology: drawn.topology, parameters: drawn.parameters });
    return drawn.chosen;
  }

  /** Resolves to the step to show. Edits in a row with the same `group` are undone together. */
  edit(edit, group) {
    return this.inTurn(async () => {
      const before = this.text;
      const chosen = await this.show(before, edit);
      if (edit.do === "rename" && chosen !== edit.step && Object.hasOwn(this.samples, edit.step)) this.samples[chosen] = this.samples[edit.step];
      if (this.text !== before) {
        if (!group || group !== this.group) this.past.push(before);
        Object.assign(this, { group, future: [] });
        this.preview();
      }
      return chosen;
    });
  }

  /** Undo, or with the lists swapped, redo. */
  travel(from, to) {
    return this.inTurn(async () => {
      if (!this[from].length) return;
      const before = this.text;
      await this.show(this[from].at(-1));
      this[from].pop();
      this[to].push(before);
      this.group = null;
      this.preview();
    });
  }

  save(overwrite = false) {
    return this.inTurn(async () => { this.file = await call("save", { name: this.name, text: this.text, version: this.file.version, overwrite }); });
  }

  /** At most one preview is under way. Resolves when the newest text has had its own. */
  preview(keep = true) {
    this.wanted = { keep: keep && (this.wanted?.keep ?? true) };
    this.previewing ??= this.previewAll().finally(() => { this.previewing = null; this.draw(); });
    this.draw();
    return this.previewing;
  }

  async previewAll() {
    while (this.wanted) {
      const body = { text: this.text, samples: this.samples, parameters: this.values, rows_max: this.rowsMax, as_text: true, keep_samples: this.wanted.keep };
      this.wanted = null;
      try {
        const { steps, errors } = await call("preview", body);
        Object.assign(this, { previews: new Map(Object.entries(steps)), errors });
        for (const [name, { paths }] of this.previews) if (paths.length) this.columns.set(name, paths);
      } catch (error) {
        Object.assign(this, { previews: new Map(), errors: [error] });
      }
      this.draw();
    }
  }
}
