"""A supervisor offers no more cores than its control groups allow."""

import pytest

from rainband.supervisor.resources.offer import limits_of, list_cpu_groups

GROUPS = "5:cpuset:/elsewhere\n4:cpu,cpuacct:/docker/abc\n0::/\n"


@pytest.mark.parametrize("limited", ["docker/abc", "docker", "."], ids=["own", "parent", "container"])
@pytest.mark.parametrize(("quota_us", "expected"), [(50_000, [{"cpu": 0.5}]), (-1, [])])
def test_a_quota_of_cgroups_version_1_is_found(tmp_path, limited, quota_us, expected):
    group = tmp_path / "cpu" / limited
    group.mkdir(parents=True)
    (group / "cpu.cfs_quota_us").write_text(f"{quota_us}\n")
    (group / "cpu.cfs_period_us").write_text("100000\n")
    assert list(filter(None, map(limits_of, list_cpu_groups(GROUPS, tmp_path)))) == expected


def test_version_2_has_no_tree_for_the_cpu():
    assert list_cpu_groups("0::/system.slice\n") == []
