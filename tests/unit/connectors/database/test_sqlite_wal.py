"""A SQLite file that SqlSink has created can be read at any time, and is never paired with another file's log."""

import shutil
import sqlite3
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from kit.sinks import writing
from rainband import UsageError
from rainband.connectors.database.sink import sqlite_wal
from rainband.sinks import SqlSink


@pytest.fixture
def idle(monkeypatch):
    """Gives a function that fires the timers of all sinks. They never fire by themselves."""
    timers = []

    def fire():
        for _ in range(len(timers)):
            timers.pop(0)()

    monkeypatch.setattr(sqlite_wal.threading, "Timer", lambda _, run: SimpleNamespace(start=lambda: timers.append(run)))
    return fire


@pytest.fixture
def path(tmp_path):
    return tmp_path / "out.db"


@contextmanager
def task(path, **options):
    """Gives `write(*ids)`. Each row fills a page, so that the file grows."""
    with writing(SqlSink("t", url=f"sqlite:///{path}", **options)) as write:
        yield lambda *ids: write("id text", [[number, "x" * 4000] for number in ids])


@contextmanager
def long_read(path):
    with closing(sqlite3.connect(path, timeout=0)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM t").fetchall()
        yield reader


def ask(path, query):
    with closing(sqlite3.connect(path, timeout=0)) as database:
        return [value for (value,) in database.execute(query)]


def mode(path):
    return ask(path, "PRAGMA journal_mode")[0]


def ids(path):
    assert ask(path, "PRAGMA integrity_check") == ["ok"]
    return ask(path, "SELECT id FROM t ORDER BY id")


def test_the_last_task_to_end_leaves_one_file_and_the_next_run_uses_wal_again(path):
    for run in (0, 2):
        with task(path) as one:
            with task(path) as other:
                one(run)
                other(run + 1)
            assert mode(path) == "wal"
        assert (list(path.parent.iterdir()), mode(path)) == ([path], "delete")
    assert ids(path) == [0, 1, 2, 3]


def test_a_long_read_holds_up_neither_a_write_nor_the_end(path):
    with ExitStack() as readers, task(path) as write:
        write(1)
        readers.enter_context(long_read(path))
        write(2)
    assert (ids(path), mode(path)) == ([1, 2], "wal")


@pytest.mark.parametrize(("own", "wal"), [("delete", True), ("wal", True), ("wal", False)])
def test_a_file_of_the_user_keeps_its_mode(path, own, wal):
    ask(path, f"PRAGMA journal_mode = {own}")
    ask(path, "CREATE TABLE other (id)")
    with task(path, wal=wal) as write:
        write(1)
        assert mode(path) == own
    assert (mode(path), ask(path, "PRAGMA application_id")) == (own, [0])


@pytest.mark.parametrize(("wal", "disk"), [(False, "ext4"), (True, "nfs4")])
def test_wal_can_be_turned_off_and_needs_a_local_disk(path, monkeypatch, wal, disk):
    mounts = [SimpleNamespace(mountpoint="/", fstype="ext4"), SimpleNamespace(mountpoint=path.parent, fstype=disk)]
    monkeypatch.setattr(psutil, "disk_partitions", lambda **_: mounts)
    with task(path, wal=wal) as write:
        write(1)
        assert mode(path) == "delete"
    with pytest.raises(UsageError, match="wal is 'off'"):
        SqlSink("t", url="sqlite://", wal="off")


@pytest.mark.parametrize("has_reader", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_file_that_is_replaced_under_running_tasks_gets_a_new_log(path, has_reader, is_deleted):
    with task(path) as one, task(path) as other, ExitStack() as readers:
        one(1)
        backup = shutil.copy(path, path.with_name("backup.db"))
        if has_reader:
            readers.enter_context(long_read(path))
        other(*range(10, 50))
        if is_deleted:
            path.unlink()
        else:
            backup.replace(path)
        for number, write in enumerate([one, other, one], 2):
            if is_deleted and number == 2:  # the engine retries, and the sink then creates its tables again
                with pytest.raises(Exception, match="no such table"):
                    write(number)
            write(number)
    assert ids(path) == ([2, 3, 4] if is_deleted else [1, 2, 3, 4])


@pytest.mark.parametrize("size", [1, 200])
def test_a_file_may_be_overwritten_between_batches(path, size):
    with task(backup := path.with_name("backup.db")) as write:
        write(*range(size))
    with task(path) as write:
        write(*range(500, 550))
        shutil.copy(backup, path)
        write(size)
    assert ids(path) == list(range(size + 1))


@pytest.mark.parametrize(("found", "kept"), [("itself", [1, 2, 3, 4]), ("backup", [1]), ("stranger", [0])])
def test_the_log_of_a_crash_is_applied_only_to_its_own_file(tmp_path, path, found, kept):
    with task(tmp_path / "stranger", wal=False) as write:
        write(0)
    with task(live := tmp_path / "live") as write:
        write(1)
        shutil.copy(live, tmp_path / "backup")
        write(2)
        with long_read(live):
            write(3)
            write(4)
            shutil.copy(live, tmp_path / "itself")
            assert Path(shutil.copy(f"{live}-wal", f"{path}-wal")).stat().st_size > 0
    shutil.copy(tmp_path / found, path)
    with task(path) as write:
        write(5)
    assert ids(path) == [*kept, 5]


def test_a_backup_can_be_taken_and_restored_through_sqlite(path):
    with task(path) as one, task(path) as other, closing(sqlite3.connect(path.with_name("backup.db"))) as backup:
        one(1)
        with closing(sqlite3.connect(path)) as live:
            live.execute("VACUUM INTO ?", [str(path.with_name("backup.db"))])
            one(2)
            backup.backup(live)
        other(3)
        one(4)
    assert ids(path) == [1, 3, 4]


def test_an_idle_sink_empties_the_log_once_the_reader_has_finished(path, idle):
    with task(path) as write:
        write(1)
        with long_read(path):
            write(2)
            idle()
        idle()
        assert Path(f"{path}-wal").stat().st_size == 0
        assert ids(shutil.copy(path, path.with_name("copy.db"))) == [1, 2]


@pytest.mark.parametrize("is_still_read", [False, True])
@pytest.mark.parametrize("then", ["end", "idle", "batch", "batch of another task"])
def test_a_renamed_file_keeps_the_rows_of_its_log(path, idle, is_still_read, then):
    with task(template := path.with_name("template.db")) as write:
        write(0)
    with ExitStack() as readers, task(path) as one, task(path) as other:
        other(1)
        readers.enter_context(long_read(path))
        one(*range(2, 30))
        if not is_still_read:
            readers.close()
        archive = path.rename(path.with_name("archive.db"))
        if then == "idle":
            idle()
            assert not path.exists()
        elif then != "end":
            template.rename(path)
            (one if then == "batch" else other)(30)
            assert ids(path) == [0, 30]
    assert Path(f"{archive}-wal").exists() == is_still_read
    assert ids(archive) == list(range(1, 30))


@pytest.mark.parametrize("is_renamed", [False, True])
@pytest.mark.parametrize("copied_after", [1, 2, 3])
def test_the_log_is_never_emptied_into_an_overwritten_file(path, idle, copied_after, is_renamed):
    with task(path) as write:
        with ExitStack() as readers:
            for number in (1, 2, 3, 4):
                write(number)
                ask(path, f"VACUUM INTO '{path}.{number}'")
                if number == 2:
                    readers.enter_context(long_read(path))
        backup = Path(f"{path}.{copied_after}").read_bytes()
        path.write_bytes(backup)
        file = path.rename(path.with_name("archive.db")) if is_renamed else path
        idle()
    assert file.read_bytes() == backup
    assert ids(file) == list(range(1, copied_after + 1))


@pytest.mark.parametrize("is_still_read", [False, True])
def test_turning_wal_off_converts_the_file_as_soon_as_possible(path, is_still_read):
    with ExitStack() as readers:
        with task(path) as write:
            write(1)
            readers.enter_context(long_read(path))
        if not is_still_read:
            readers.close()
        with task(path, wal=False) as one, task(path, wal=False) as other:
            assert mode(path) == ("wal" if is_still_read else "delete")
            one(2)
            other(3)
            readers.close()
            one(4)
            assert (mode(path), ids(path)) == ("delete", [1, 2, 3, 4])
