"""The meter of `ordinary` keeps measuring until the harness has seen enough checkpoints."""

import json

from benchmarks.ordinary import jobs


def test_a_held_measurement_includes_the_rows_until_its_release(tmp_path, monkeypatch):
    monkeypatch.setattr(jobs, "WARM_UP_S", 0)
    monkeypatch.setattr(jobs, "HOLD_POLL_S", 0)
    hold = tmp_path / jobs.HOLD_FILE
    hold.touch()
    meter = jobs.Meter(tmp_path, seconds=0)

    meter.note(0)
    assert not list(tmp_path.glob("*.started"))
    meter.note(100)
    assert list(tmp_path.glob("*.started"))
    meter.note(200)
    assert not list(tmp_path.glob("*.json"))

    hold.unlink()
    meter.note(300)
    (result,) = tmp_path.glob("*.json")
    assert json.loads(result.read_text())["rows"] == 200
