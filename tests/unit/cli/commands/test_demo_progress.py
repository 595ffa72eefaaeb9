"""The demo's progress lines without a terminal."""

from types import SimpleNamespace

from rainband.cli.commands.demo import DemoRun, _watch
from rainband.cli.text.display import Display
from rainband.records.statistics import Statistics


def test_the_last_line_has_the_final_counts_although_all_lines_were_acked_before(monkeypatch, tmp_path, capsys):
    reports = [Statistics("job", acked=50), Statistics("job", acked=100), Statistics("job", acked=100, drained=True)]
    running = SimpleNamespace(statistics=lambda: reports.pop(0))
    monkeypatch.setattr("rainband.cli.demo.topology.read_counts", lambda *_, **__: [("the", 7 if reports else 12)])
    monkeypatch.setattr(Display, "pause", lambda *_: None)
    _watch(running, DemoRun(100, []), tmp_path, None, Display(), SimpleNamespace(now=lambda: 0.0))
    lines = capsys.readouterr().out.splitlines()
    assert lines == ["lines     50 of 100 read", "lines     100 of 100 counted; top words: the 12"]
