"""A spout for a LocalCluster without processes, which reads what a test appends to a list."""

from collections import defaultdict

from rainband import ReliableSpout

ROWS = defaultdict(list)  # by component


class Appended(ReliableSpout):
    def __init__(self, *outputs):
        self.outputs = outputs
        self.offset = 0

    def open(self, context):
        self.rows = ROWS[context.component]

    def next_tuple(self):
        for row in self.rows[self.offset :]:
            self.emit(row, message_id=self.offset)
            self.offset += 1

    def position(self):
        return self.offset

    def seek(self, position):
        self.offset = position
