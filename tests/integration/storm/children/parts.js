const storm = require("./storm");

class Mute extends storm.Spout {
  initialize(conf, context, done) {
    this.lines = conf.lines;
    done();
  }
  nextTuple(done) {
    if (this.lines.length) this.emit({ tuple: [this.lines.pop()], id: this.lines.length }, () => {});
    done();
  }
  ack(id, done) {
    done();
  }
}

class Lines extends Mute {
  activate(done) {
    done();
  }
}

class Split extends storm.BasicBolt {
  process(tup, done) {
    for (const word of tup.values[0].split(" ")) this.emit({ tuple: [word], anchorTupleId: tup.id }, () => {});
    setTimeout(done, 50);
  }
}

new { Mute, Lines, Split }[process.argv[2]]().run();
