import json
import logging
import math
import os
import subprocess
import sys

import pytest

from rainband.core.logs.lines import JsonFormat, Origin, PrintedLines, about, parsed
from rainband.core.logs.output import Output

DAEMON = """
import logging, sys
from rainband.core.config.settings import Config
from rainband.core.logs.output import copy_audit_entry, start_logging

start_logging(Config({"log.format": sys.argv[1], "log.to.output": sys.argv[2] == "on"}), False)
logging.getLogger("rainband.nimbus").info("shop-1-1700000000 started")
copy_audit_entry('{"caller": "ada", "order": {"url": "redis://ada:hunter2@db"}}')
"""


def output_of(*words):
    return subprocess.run([sys.executable, "-c", DAEMON, *words], capture_output=True, text=True, check=True).stderr


def test_an_audit_entry_is_an_object_on_the_output_without_its_password():
    started, audit = map(json.loads, output_of("json", "on").splitlines())
    assert (started["topology"], started["component"], started["level"]) == ("shop", None, "INFO")
    assert audit["audit"] == {"caller": "ada", "order": {"url": "redis://ada:***@db"}}


def test_by_default_the_output_has_no_audit_entries():
    (line,) = output_of("text", "off").splitlines()
    assert line.endswith(" INFO rainband.nimbus: shop-1-1700000000 started")


def test_a_reader_that_does_not_read_stalls_nobody_and_the_loss_is_counted(caplog):
    reader, writer = os.pipe()
    output = Output(writer, bytes_max=100_000)
    for number in range(1000):
        output.put(f"{number:999}")
    read = b""
    os.set_blocking(reader, False)
    with open(reader, "rb", buffering=0) as pipe:
        while not (output.wait(0.001) and caplog.messages):
            read += pipe.read() or b""
        read += pipe.read() or b""
    os.close(writer)
    numbers = [int(line) for line in read.splitlines()]
    assert numbers == sorted(numbers)
    assert caplog.messages == [f"{1000 - len(numbers)} lines of this log were lost, because its reader was too slow"]


@pytest.mark.parametrize("text", ['say "hi"\r', "redis://db?password=", "\udc80 é", "{}"])
def test_whatever_is_printed_becomes_one_object(text):
    lines = []
    stream = PrintedLines("stdout", lines.append, lambda: Origin("shop", "a:1", "bill", 3)).as_text()
    print("row", text, file=stream)
    print("redis://ada:", "hunter2@db", sep="", end="", file=stream, flush=True)
    first, second = map(parsed, lines)
    assert (first.topology, first.component, first.task, first.message[:4]) == ("shop", "bill", 3, "row ")
    assert second.message == "redis://ada:***@db"


def test_a_traceback_stays_in_the_line_of_its_task():
    failed = (ValueError, ValueError("no number"), None)
    record = logging.LogRecord("rainband.worker", logging.ERROR, "", 0, "a row failed", (), failed)
    vars(record).update(about("bill", 3))
    line = JsonFormat().format(record)
    assert "\n" not in line
    assert (parsed(line).component, parsed(line).task) == ("bill", 3)
    assert parsed(line).message.endswith("\nValueError: no number")


def test_the_extra_of_a_record_becomes_its_fields():
    cycle = []
    cycle.append(cycle)
    extra = {"order_id": 17, "url": "redis://ada:hunter2@db", "cycle": cycle, "by_day": {1: b"x"}, "ratio": math.nan}
    record = logging.makeLogRecord({"name": "shop", "msg": "retrying", "levelname": "WARNING", **extra})
    line = json.loads(JsonFormat().format(record))
    assert (line["level"], line["message"]) == ("WARNING", "retrying")
    expected = {"order_id": 17, "url": "redis://ada:***@db", "cycle": ["..."], "by_day": {"1": "b'x'"}, "ratio": None}
    assert line["fields"] == expected
    assert "fields" not in json.loads(JsonFormat().format(logging.makeLogRecord({"name": "a", **about("bill", 3)})))


@pytest.mark.parametrize(
    ("text", "level", "fields"),
    [
        ('{"event": "declined", "level": "error"}', "ERROR", {"event": "declined", "level": "error"}),
        ('{"severity": "warn", "text": "\\ud800"}', "WARNING", {"severity": "warn", "text": "?"}),
        ('{"level": 7}', "INFO", {"level": 7}),
        ("{'level': 'error'}", "INFO", None),
    ],
)
def test_a_printed_object_keeps_its_fields_and_level(text, level, fields):
    lines = []
    print(text, file=PrintedLines("stdout", lines.append).as_text())
    line = parsed(lines[0])
    assert (line.level, line.fields, line.message) == (level, fields, text)
