// The child's side of the multilang protocol, with the interface of Storm's storm.js.
// These are functions and not classes, because scripts derive from them with BasicBolt.call(this).
const fs = require("fs");
const path = require("path");
const readline = require("readline");

const waitingForTasks = [];
const send = (message) => process.stdout.write(`${JSON.stringify(message)}\nend\n`);
const done = (...parameters) => parameters.pop()();
const logger = (level) => (...parts) => {
  const texts = parts.map((part) => (typeof part === "string" ? part : JSON.stringify(part)));
  send({ command: "log", msg: texts.join(" "), level });
};

function emit({ tuple, stream, task, id, anchorTupleId }, onTasks) {
  const asks = Boolean(onTasks) && !task;
  if (asks) waitingForTasks.push(onTasks);
  send({ command: "emit", tuple, stream, task, id, anchors: [].concat(anchorTupleId || []), need_task_ids: asks });
}

const component = {
  initialize: done,
  emit,
  emitDirect: emit,
  sendMsgToParent: send,
  sync: () => send({ command: "sync" }),
  log: logger(2),
  logTrace: logger(0),
  logDebug: logger(1),
  logInfo: logger(2),
  logWarn: logger(3),
  logError: logger(4),

  run() {
    console.log = console.info = console.debug = console.error; // stdout carries the protocol
    let text = "";
    const lines = readline.createInterface({ input: process.stdin });
    lines.on("close", () => process.exit(0));
    lines.on("line", (line) => {
      if (line !== "end") return void (text += line);
      const message = JSON.parse(text);
      text = "";
      if (Array.isArray(message)) return waitingForTasks.shift()?.(message);
      if (!message.pidDir) return this.handleNewCommand(message);
      this.initialize(message.conf, message.context, () => {
        fs.writeFileSync(path.join(message.pidDir, String(process.pid)), "");
        send({ pid: process.pid });
      });
    });
  },
};

function Tuple(id, component, stream, task, values) {
  Object.assign(this, { id, component, stream, task, values });
}
Object.assign(Tuple.prototype, {
  isTickTuple() {
    return this.stream === "__tick";
  },
  isHeartbeatTuple() {
    return this.stream === "__heartbeat";
  },
});

function BasicBolt() {}
Object.assign(BasicBolt.prototype, component, {
  process: done,
  ack: ({ id }) => send({ command: "ack", id }),
  fail({ id }, error) {
    if (error instanceof Error) send({ command: "error", msg: error.stack });
    send({ command: "fail", id });
  },
  handleNewCommand({ id, comp, stream, task, tuple }) {
    const tup = new Tuple(id, comp, stream, task, tuple);
    if (tup.isHeartbeatTuple()) this.sync();
    else this.process(tup, (error) => (error ? this.fail(tup, error) : this.ack(tup)));
  },
});

function Spout() {}
Object.assign(Spout.prototype, component, {
  nextTuple: done,
  ack: done,
  fail: done,
  activate: done,
  deactivate: done,
  handleNewCommand({ command, id }) {
    if (command === "ack" || command === "fail") this[command](id, this.sync);
    else this[command === "next" ? "nextTuple" : command](this.sync);
  },
});

module.exports = { BasicBolt, Spout, Tuple };
