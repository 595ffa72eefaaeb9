"""The advice on failing rows is safe to follow."""

import re
from json import JSONDecodeError
from types import SimpleNamespace

import pytest

from kit.services import refusal
from kit.timed_rows import CONFIG, now, timed_cluster, timed_rows, trickle
from rainband import Sink
from rainband.streams import StreamBuilder
from rainband.worker.failures.suggestions import bad_row_entries, outage_entries

WORLD = SimpleNamespace()


class ClientError(Exception):
    """As in boto3."""

    def __init__(self, code, status):
        self.response = {"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}


class InFailedSqlTransaction(Exception):
    pass


def wrapped(error, cause):
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "gives_up_on", "waits_out"),
    [
        (KeyError("GBP"), {"KeyError"}, set()),
        (refusal(404), {"404"}, set()),
        (refusal(401), set(), set()),
        (refusal(503), set(), {"503"}),
        (ClientError("NoSuchKey", 404), {'"NoSuchKey"'}, set()),
        (ClientError("ThrottlingException", 400), set(), set()),
        (ClientError("SlowDown", 503), set(), {"503"}),
        (wrapped(RuntimeError(), refusal(404)), set(), set()),
        (wrapped(RuntimeError(), KeyError()), set(), set()),
        (wrapped(ValueError(), TimeoutError()), set(), {"TimeoutError"}),
        (ValueError("ConnectionError: refused"), set(), set()),
        (Exception("bad row"), set(), set()),
        (JSONDecodeError("no value", "<html>", 0), set(), set()),
        (InFailedSqlTransaction(), set(), set()),
        (ExceptionGroup("calls", [KeyError(), refusal(410)]), {"KeyError", "410"}, set()),
        (ExceptionGroup("calls", [KeyError(), ConnectionError()]), set(), {"ConnectionError"}),
    ],
    ids=lambda value: repr(sorted(value) if isinstance(value, set) else value),
)
def test_what_is_suggested(error, gives_up_on, waits_out):
    assert (bad_row_entries(error), outage_entries(error)) == (gives_up_on, waits_out)


def call(row):
    if WORLD.outage is not None and 4 < now() < 7:
        raise WORLD.outage()
    if error := WORLD.fault(row["n"]):
        raise error
    return row["n"]


class Keep(Sink):
    def write(self, tups, batch):
        WORLD.written += [tup["value"] for tup in tups]


def run(fault, outage=None, seconds=12, config=(), **options):
    """The advice of `health` at the end."""
    vars(WORLD).update(fault=fault, outage=outage, written=[])
    builder = StreamBuilder("job", CONFIG | {"topology.checkpoint.interval.secs": 2, **dict(config)})
    with timed_cluster() as cluster:
        builder.source(timed_rows(trickle(20, 6))).map(call, **options).write(Keep())
        running = cluster.submit(builder.create_topology())
        cluster.advance(seconds)
        return " ".join([finding.cure for finding in running.statistics().health.findings])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bad_row", "outage", "text"),
    [
        (lambda: refusal(404), lambda: refusal(503), "HTTPStatusError: 404 from the service. "),
        (lambda: refusal(422), lambda: refusal(500), "HTTPStatusError: 422 from the service. "),
        (lambda: KeyError("GBP"), ConnectionRefusedError, "KeyError: 'GBP'. "),
        (lambda: ClientError("NoSuchKey", 404), lambda: ClientError("ThrottlingException", 400), "ClientError"),
    ],
)
def test_following_the_advice_loses_no_good_row_in_an_outage(bad_row, outage, text):
    def fault(n):
        return n % 10 == 7 and bad_row()

    advice = run(fault)
    assert advice.startswith(text)
    advised = re.findall(r"(gives_up_on|waits_out)=(\(.*?\))", advice)
    options = {name: eval(errors) for name, errors in advised}  # noqa: S307
    assert list(options) == ([] if text.startswith("KeyError") else ["gives_up_on"])
    run(fault, outage, **options)
    assert sorted(WORLD.written) == [n for n in range(120) if n % 10 != 7]


@pytest.mark.slow
def test_following_the_advice_keeps_the_rows_of_a_partial_outage():
    def fault(n):
        return n % 10 == 7 and now() < 11 and refusal(503)

    assert "set waits_out=(503,)" in run(fault)
    run(fault, seconds=25, waits_out=(503,))
    assert sorted(WORLD.written) == list(range(120))


@pytest.mark.slow
def test_an_error_that_a_retry_has_cured_is_not_suggested():
    flaky = {0}

    def fault(n):
        is_flaky = n in flaky
        flaky.discard(n)
        return (is_flaky or n % 10 == 7) and refusal(404)

    next_step = "Fix the cause, and then replay the dead letters. See: "
    assert run(fault).startswith(f"HTTPStatusError: 404 from the service. 12 dead letters are stored. {next_step}")


def test_the_advice_quotes_the_details_of_a_grpc_error():
    text = '<RPC that terminated with:\n\tstatus = StatusCode.NOT_FOUND\n\tdetails = "no price"\n>'
    advice = run(lambda n: n == 17 and Exception(text), seconds=3, max_retries=0)
    assert 'status = StatusCode.NOT_FOUND details = "no price"' in advice


def test_the_error_in_the_advice_is_masked():
    advice = run(lambda n: n == 17 and KeyError(n), seconds=3, config={"topology.tap.mask": ["n"]}, max_retries=0)
    assert advice.startswith("KeyError: ***. ")


@pytest.mark.slow
def test_the_advice_names_after_failure_on():
    def fault(n):
        return ConnectionResetError()

    assert "after_failure_on" in run(fault, seconds=3)
    assert "after_failure_on" in run(fault, seconds=3, after_failure=repr)
    assert "after_failure" not in run(fault, seconds=3, after_failure=repr, after_failure_on=(OSError,))
