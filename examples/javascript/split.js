// Splits a line into words. rainband supplies ./storm if there is none here.
const storm = require("./storm");

class Split extends storm.BasicBolt {
  process(tup, done) {
    for (const word of tup.values[0].split(/\s+/).filter(Boolean)) {
      this.emit({ tuple: [word], anchorTupleId: tup.id });
    }
    done();
  }
}

new Split().run();
