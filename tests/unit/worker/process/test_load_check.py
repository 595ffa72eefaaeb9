"""What the process of a load check measures."""

from types import SimpleNamespace

from kit.clusters import word_count
from rainband.worker.process import load_check


def test_the_import_time_includes_the_set_up_modules(tmp_path, monkeypatch):
    times = [1.0]
    monkeypatch.setattr(load_check, "SystemClock", lambda: SimpleNamespace(now=lambda: times[-1]))
    monkeypatch.setattr(load_check, "enter_code", lambda home: None)
    monkeypatch.setattr(load_check, "import_set_up_modules", lambda plan: times.append(6.0))
    assert load_check.load_code(tmp_path, word_count()).import_s == 5.0
