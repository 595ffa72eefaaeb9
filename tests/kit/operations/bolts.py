"""The classes among the features, beside those of `kit.paces.bolts`."""

from kit.operations.systems import OTHER_KEY
from rainband import Bolt, InPlaceState, LatestJoinBolt, ListState, MailboxBolt, MapState, State, StatefulBolt
from rainband.drpc import serve


def check_row(row, every=7):
    if row["n"] % every == 0:
        raise ValueError(f"row {row['n']} is bad")


def add_number(numbers, number):
    numbers.add(number)
    return numbers, len(numbers)


class Ledger(StatefulBolt):
    """Each kind of state. Its rows wait until they are sorted, and some fail after they have changed the state."""

    outputs = ("k", "n", "total", "recent", "remainders", "distinct")
    in_order = True
    lateness_s = 10
    max_retries = 1
    retry_delay_s = 0.5
    divisible = True
    total = State(0)
    recent = ListState(maxlen=3)
    remainders = MapState()
    numbers = InPlaceState(set(), add_number)

    def execute(self, tup):
        number = tup["n"]
        self.total += number
        self.recent.append(number)
        self.remainders[number % 3] = number
        distinct = self.numbers.apply(number % 10)
        check_row(tup, every=2 if tup["k"] == OTHER_KEY else 7)  # the key that is erased has many letters
        self.emit([tup["k"], number, self.total, list(self.recent), sorted(self.remainders.items()), distinct])


class Later(StatefulBolt):
    """Emits each row after a timer in real time, or after a checkpoint."""

    outputs = ("name",)
    divisible = True

    def execute(self, tup):
        if tup["n"] % 2:
            self.after_checkpoint(str(tup["n"]))
        else:
            self.set_real_timer(self.real_time() + 2, str(tup["n"]))

    def on_real_timer(self, at, name):
        self.emit([name])

    def on_checkpoint(self, name):
        self.emit([name])


class Priced(StatefulBolt):
    """Looks rows up in shared state, which a broadcast fills. The second task rejects some of those rows."""

    outputs = ("n", "price")
    max_retries = 0
    prices = MapState(shared=True)

    def prepare(self, context):
        self.task_index = context.task_index

    def execute(self, tup):
        if tup["k"] != "price":
            self.emit([tup["n"], self.prices.get(tup["portion"] // 2 * 2)])
        elif tup["portion"] % 2 == 0:
            self.prices[tup["portion"]] = tup["n"]
        elif self.task_index == 1 and tup["portion"] % 4 == 1:
            raise ValueError("the price is rejected")


class Checked(Bolt):
    """It has no state, so its failed rows wait for their retries in the checkpoint."""

    outputs = ("n",)
    max_retries = 2
    retry_delay_s = 0.5
    divisible = True

    def execute(self, tup):
        check_row(tup)
        self.emit([tup["n"]])


class Held(MailboxBolt):
    """Holds its rows until the next tick."""

    outputs = ("n",)
    divisible = True
    ignore_warnings = ("tick-buffer",)
    held = ()

    def execute(self, tup):
        self.held += (tup,)

    def tick(self):
        for tup in self.held:
            self.emit([tup["n"]], anchors=[tup])
            self.ack(tup)
        self.held = ()


class PriceOfPortion(LatestJoinBolt):
    outputs = ("n", "price")

    def __init__(self, table):
        self.table = table

    def match(self, tup, row):
        self.emit([tup["n"], row and row["n"]])


class Seats(StatefulBolt):
    """Counts rows, and reserves seats beside them."""

    outputs = ("k", "rows")
    divisible = True
    rows = State(0)
    taken = State(0)

    def execute(self, tup):
        self.rows += 1
        self.emit([tup["k"], self.rows])

    @serve
    def try_seat(self, request):
        self.taken += 1
        return self.taken

    @serve(once="id")
    def take_seat(self, request):
        self.taken += 1
        return self.taken
