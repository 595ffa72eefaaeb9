"""On which thread a command calls user code, how signals reach it, and what a short run shows."""

import asyncio
import json
import logging
import os
import signal
import threading
from contextlib import ExitStack

import pytest

from rainband import LocalCluster
from rainband.cli.local.exit_deadline import ExitDeadline
from rainband.cli.local.foreground import make_cluster
from rainband.cli.local.local_run import collect_pending_notices
from rainband.cli.local.signal_listener import SignalListener
from rainband.cli.main import run
from rainband.formats import Json
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream

PATIENT_S = 60
seen = []


@pytest.fixture(autouse=True)
def forget():
    seen.clear()


def job(step):
    builder = StreamBuilder("job")
    builder.source([1]).map(step)
    return builder


def note_thread(number):
    seen.append(threading.current_thread())
    asyncio.run(asyncio.sleep(0))


def test_run_calls_user_code_on_the_thread_of_its_caller():
    job(note_thread).run()
    other = threading.Thread(target=job(note_thread).run)
    other.start()
    other.join()
    assert seen == [threading.main_thread(), other]


def test_a_caller_in_an_event_loop_keeps_its_thread():
    async def cell():
        job(note_thread).run()

    asyncio.run(cell())
    assert [thread.name for thread in seen] == ["rainband-local"]


def interrupt(number):
    os.kill(os.getpid(), signal.SIGTERM)
    seen.append("finished")


def take_signal(number):
    signal.signal(signal.SIGTERM, lambda *_: seen.append("taken"))


@pytest.mark.parametrize("step", [interrupt, take_signal])
def test_a_signal_is_raised_between_calls_and_handlers_are_restored(step):
    before = signal.getsignal(signal.SIGTERM)
    deadline = ExitDeadline(as_json=False)
    deadline.patience_s = PATIENT_S  # or it would end the tests on a busy machine
    with ExitStack() as stack, make_cluster(stack, deadline) as cluster, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        own = signal.getsignal(signal.SIGTERM)
        running = cluster.submit(job(step).create_topology())
        running.wait_drained(PATIENT_S)
        if step is take_signal:
            running.wait_until(lambda _: signal.getsignal(signal.SIGTERM) is own, PATIENT_S)
            interrupt(0)
        cluster.pause(PATIENT_S)
    assert seen == ["finished"]
    assert (signal.getsignal(signal.SIGTERM), signal.set_wakeup_fd(-1)) == (before, -1)


def test_the_listener_reads_only_after_a_signal_has_come():
    """gevent makes threads take turns, so a read that blocks would stop them all."""
    has_heard = threading.Event()
    listener = SignalListener(has_heard.set)
    os.set_blocking(listener._reader, False)  # so that such a read raises
    with listener:
        os.kill(os.getpid(), signal.SIGTERM)
        assert has_heard.wait(PATIENT_S)


class TimeIsUp(BaseException):
    pass


@pytest.fixture
def set_alarm():
    """Stands in for pytest-timeout, whose own alarm it restores."""
    handler = signal.getsignal(signal.SIGALRM)
    timer = signal.getitimer(signal.ITIMER_REAL)

    def set_alarm(error, seconds):
        def expire(number, frame):
            raise error

        signal.signal(signal.SIGALRM, expire)
        signal.setitimer(signal.ITIMER_REAL, seconds)
        return expire

    yield set_alarm
    signal.setitimer(signal.ITIMER_REAL, *timer)
    signal.signal(signal.SIGALRM, handler)


def hang(number):
    seen.append(threading.current_thread())
    if len(seen) == 1:
        signal.setitimer(signal.ITIMER_REAL, 0.001)
    threading.Event().wait(PATIENT_S)
    seen.append("was not interrupted")


@pytest.mark.parametrize("error", [TimeIsUp, TimeoutError])
def test_the_callers_alarm_ends_a_run_in_which_every_row_hangs(error, set_alarm, monkeypatch):
    monkeypatch.setattr("rainband.local.callers_alarm.EARLY_S", 2 * PATIENT_S)  # so that `hang` can make it due
    monkeypatch.setattr("rainband.local.callers_alarm.REPEAT_S", 0.02)
    builder = StreamBuilder("job")
    builder.source([1, 2, 3]).map(hang)
    handler = set_alarm(error, PATIENT_S)
    with pytest.raises(error):
        builder.run()
    assert set(seen) == {threading.main_thread()}
    assert (signal.getsignal(signal.SIGALRM), signal.getitimer(signal.ITIMER_REAL)) == (handler, (0, 0))


def limit_own_call(number):
    try:
        hang(number)
    except TimeoutError:
        seen.append("late")


def test_a_steps_own_alarm_ends_only_its_call(set_alarm):
    set_alarm(TimeoutError, PATIENT_S)
    job(limit_own_call).run()
    assert seen == [threading.main_thread(), "late"]


def test_two_interrupts_give_one_report_of_a_call_that_hangs(monkeypatch):
    monkeypatch.setattr("rainband.cli.local.exit_deadline.GRACE_S", 0.0)
    monkeypatch.setattr(ExitDeadline, "_leave", lambda self, engine, code, when: seen.append(code))
    deadline = ExitDeadline(as_json=False)
    with LocalCluster(virtual_clock=True) as cluster:
        deadline.watch(cluster)
        before = set(threading.enumerate())
        deadline.interrupt()
        deadline.interrupt()
        for thread in set(threading.enumerate()) - before:
            thread.join()
    assert seen == [130]


QUERY = """
CREATE TABLE lines (store_number INT, cents INT)
WITH (connector = 'file', path = 'orders.json', each = 'lines', envelope = ['store_number'], follow = {follow});
SELECT * FROM lines
"""


@pytest.fixture
def ten_orders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "orders.json").write_text((json.dumps({"storeNumber": 1, "lines": [{"cents": 100}]}) + "\n") * 10)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["sql", "local"])
def test_a_short_run_shows_its_notice_once(command, ten_orders, tmp_path, capsys):
    (tmp_path / "job.sql").write_text(QUERY.format(follow="false"))
    assert run([command, "job.sql"]) == 0
    assert capsys.readouterr().err.count("nothing matches 'store_number'") == 1


def read_orders(**options):
    lines = Json(each="lines", envelope=["store_number"])
    return StreamBuilder("lines").source(FileSpout("orders.json", format=lines, outputs=["cents"], **options))


def test_run_stream_prints_or_logs_its_notice(ten_orders, caplog, capsys, monkeypatch):
    run_stream(read_orders())
    assert (caplog.text.count("nothing matches"), capsys.readouterr().err) == (1, "")
    monkeypatch.setattr(logging.root, "handlers", [])
    run_stream(read_orders())
    assert capsys.readouterr().err.count("nothing matches") == 1


def test_a_stopped_run_shows_the_notice_that_waits_for_more_rows(ten_orders, capsys, monkeypatch):
    monkeypatch.setattr("rainband.sources.envelope_check.FIRST_S", 1e9)
    monkeypatch.setattr("rainband.cli.local.exit_deadline.GRACE_S", PATIENT_S)
    orders = read_orders(follow=True)
    orders.map(lambda row: seen or interrupt(0))
    with pytest.raises(SystemExit, match="130"):
        orders.builder.run()
    assert capsys.readouterr().err.count("nothing matches") == 1


def test_a_pause_gives_the_notice_that_waits_for_more_rows(ten_orders, monkeypatch):
    monkeypatch.setattr("rainband.sources.envelope_check.FIRST_S", 1e9)
    with LocalCluster() as cluster:
        running = cluster.submit(read_orders(follow=True).builder.create_topology())
        running.wait_until(lambda now: now.emitted == 10, PATIENT_S)
        assert running.errors() == ()
        collect_pending_notices(running)
        (notice,) = running.errors()
    assert "nothing matches 'store_number'" in notice.error
