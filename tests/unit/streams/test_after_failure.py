"""`after_failure` as an option of a step, and as a method of its callable object."""

import asyncio

import pytest

from rainband import InvalidTopology, Sink, Tumbling, complete_topology
from rainband.streams import Latest, StreamBuilder, run_stream

repairs = []


@pytest.fixture(autouse=True)
def no_repairs():
    repairs.clear()


class Client:
    """Its connection is broken until the hook has run."""

    is_connected = False

    def __init__(self, answer):
        self.answer = answer

    def __call__(self, *arguments):
        if not self.is_connected:
            raise ConnectionResetError("closed")
        return self.answer(*arguments)

    def after_failure(self, error):
        repairs.append(type(error))
        self.is_connected = True


class AsyncClient(Client):
    async def __call__(self, *arguments):
        await asyncio.sleep(0)
        return super().__call__(*arguments)

    async def after_failure(self, error):
        await asyncio.sleep(0)
        super().after_failure(error)


def with_side(numbers, kind):
    return numbers.map(kind(lambda n, side: n), side=Latest(numbers.builder.source([0], name="side")))


def enriched(numbers, kind):
    return numbers.enrich(kind(lambda keys: {key: key for key in keys}), on=int).map(lambda pair: pair.right)


def windowed(numbers, kind):
    return numbers.key_by(int).window(Tumbling(60), lateness_s=0).sum().map(kind(lambda window: window.value))


STEPS = {
    "map": lambda numbers, kind: numbers.map(kind(int)),
    "flat_map": lambda numbers, kind: numbers.flat_map(kind(lambda n: [n])),
    "map_batches": lambda numbers, kind: numbers.map_batches(kind(list)),
    "map_with_state": lambda numbers, kind: numbers.key_by(bool).map_with_state(kind(lambda state, n: (n, n))),
    "keyed_map": lambda numbers, kind: numbers.key_by(bool).map(kind(int)).values(),
    "side": with_side,
    "enrich": enriched,
    "window": windowed,
}


@pytest.mark.parametrize("kind", [Client, AsyncClient])
@pytest.mark.parametrize("step", STEPS)
def test_the_method_of_a_callable_object_reconnects_it(step, kind):
    numbers = StreamBuilder("job").source([1, 2, 3], event_time=float)
    assert sorted(run_stream(STEPS[step](numbers, kind))) == [1, 2, 3]
    assert repairs == [ConnectionResetError]


def fail_until_repaired(element):
    if not repairs:
        raise ConnectionResetError("closed")
    return element


def note(error):
    repairs.append(type(error))


def never(error):
    repairs.append("the hook of another step")


@pytest.mark.parametrize("blocking", [False, True])
def test_only_the_hook_of_the_failed_step_runs(blocking):
    first = StreamBuilder("job").source([1, 2]).key_by(int).first(after_failure=never)
    failing = first.map(abs, after_failure=never).map(fail_until_repaired, after_failure=note, blocking=blocking)
    assert sorted(run_stream(failing.map(abs, after_failure=never))) == [1, 2]
    assert repairs == [ConnectionResetError]


def test_the_option_changes_neither_the_bolts_nor_their_names():
    def components(**options):
        builder = StreamBuilder("job")
        builder.source([1]).map(abs).map(str, **options).print()
        return list(builder.create_topology().components)

    assert components(after_failure=note) == components()


class Store(Sink):
    def write(self, tups, batch):
        fail_until_repaired(tups)


def test_a_sink_gets_the_option_of_its_step():
    builder = StreamBuilder("job")
    builder.source([1]).write(Store(), after_failure=note)
    complete_topology(builder.create_topology())
    assert repairs == [ConnectionResetError]


@pytest.mark.parametrize(
    ("hook", "problem"),
    [
        (lambda: None, "Pass a function that takes the error"),
        ("reconnect", "Pass a function that takes the error"),
        (AsyncClient(int).after_failure, "is async, but its function is not"),
    ],
)
def test_a_hook_that_cannot_run_is_refused(hook, problem):
    with pytest.raises(InvalidTopology, match=problem):
        run_stream(StreamBuilder("job").source([1]).map(abs, after_failure=hook))
