"""A spout, or a bolt that splits lines. With a further argument, the bolt misbehaves at the line "bad"."""

import os
import sys
import time

import storm


class Lines(storm.Spout):
    def initialize(self, conf, context):
        self.lines = conf["lines"]
        self.todo = list(range(len(self.lines)))

    def nextTuple(self):
        if self.todo:
            number = self.todo.pop()
            storm.emit([self.lines[number]], id={"line": number})

    def fail(self, tup_id):
        self.todo.append(tup_id["line"])


class Split(storm.BasicBolt):
    def process(self, tup):
        for word in tup.values[0].split():
            assert isinstance(storm.emit([word]), list)
        if tup.values[0] == "bad" and not os.path.exists("has-failed"):
            if sys.argv[2] != "poison":
                os.mkdir("has-failed")
            self.misbehave(sys.argv[2])

    def misbehave(self, how):
        if how in ("exit", "poison"):
            sys.exit("last words")
        if how == "hang":
            time.sleep(600)
        if how == "garbage":
            print("hello")
        if how == "wide":
            storm.emit([1, 2])
        if how == "raise":
            raise KeyError("oops")
        while how == "flood":
            print("{" * 10_000)
            print("noise" * 1000, file=sys.stderr)


class Keeps(storm.Bolt):
    kept = ()

    def process(self, tup):
        if tup.stream != "__tick":
            self.kept += (tup,)
        elif len(self.kept) == 300:
            storm.emit(["all"], anchors=[tup, *self.kept])
            for one in (tup, *self.kept):
                storm.ack(one)
            self.kept = ()


globals()[sys.argv[1]]().run()
