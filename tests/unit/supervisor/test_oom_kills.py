"""The kernel's count of kills for memory is found on a host and in a container."""

import pytest

from rainband.supervisor.resources import oom_kills


@pytest.mark.parametrize("mounted", ["kubepods/pod1", "."], ids=["host", "container"])
def test_the_counter_of_cgroups_version_1(tmp_path, monkeypatch, mounted):
    (group := tmp_path / "memory" / mounted).mkdir(parents=True)
    (group / "memory.oom_control").write_text("under_oom 0\noom_kill 3\n")
    monkeypatch.setattr(oom_kills, "GROUPS", tmp_path)
    assert oom_kills.read_kills(oom_kills.counter_file("5:cpu:/kubepods/pod1\n4:memory:/kubepods/pod1")) == 3
