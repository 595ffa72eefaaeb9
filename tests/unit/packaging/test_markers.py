"""Requirements keep what other platforms need."""

from itertools import product

import pytest
from packaging.markers import Marker

from rainband.packaging.markers import add_other_platforms, negate, split_marker


@pytest.mark.parametrize(
    "marker",
    [
        "os_name=='a' or sys_platform != 'a' and python_version < '3.12'",
        "(os_name == 'a' or python_version>='3.12') and sys_platform not  in \"a or c\"",
        "python_version > '3.12' or (python_version <= '3.11' and 'a' in os_name)",
    ],
)
def test_a_negated_marker_holds_on_exactly_the_other_hosts(marker):
    for system, platform, version in product("ab", "ab", ["3.11", "3.12", "3.13"]):
        host = {"os_name": system, "sys_platform": platform, "python_version": version}
        assert Marker(negate(marker)).evaluate(host) != Marker(marker).evaluate(host)


def test_a_semicolon_in_a_url_is_not_a_marker():
    line = "lib @ https://example.com/lib.zip;v=1"
    assert split_marker(line) == (line, "")
    assert split_marker(f"{line} ; os_name == 'nt' --hash=sha256:00") == (line, "os_name == 'nt'")


def test_a_pin_gives_way_only_where_another_version_is_required():
    foreign = ["old<2 ; os_name == 'nt'", "any ; os_name == 'nt'"]
    pins = add_other_platforms(["old==2 --hash=sha256:00", "any==2"], ["old>0", "any[gpu]", *foreign], foreign)
    assert pins[:2] == ["old==2 ; (os_name != 'nt') --hash=sha256:00", "any==2"]
    assert pins[2:] == [*foreign, "any[gpu]", "old>0 ; os_name == 'nt'"]


@pytest.mark.parametrize("marker", ["", " ; os_name == 'posix'"])
def test_extras_do_not_bring_back_the_branch_of_a_pinned_commit(marker):
    pin = f"lib @ git+https://example.com/lib@1e16d76{marker}"
    lines = [f"lib[gpu] @ git+https://example.com/lib@main{marker}"]
    assert add_other_platforms([pin], lines, []) == [pin, f"lib[gpu]{marker}"]


def test_extras_of_a_supplied_package_need_no_environment():
    assert add_other_platforms([], ["rainband[http]"], []) == []


def test_a_pin_gives_way_on_each_of_two_other_platforms():
    foreign = ["lib<2 ; os_name == 'a'", "lib>2 ; os_name == 'b'"]
    _, marker = split_marker(add_other_platforms(["lib==2"], foreign, foreign)[0])
    assert [name for name in "abc" if Marker(marker).evaluate({"os_name": name})] == ["c"]


@pytest.mark.parametrize(
    "line", ["lib<2 ; python_version ~= '2.7'", "lib<2 ; python_version === '2.7'", "lib[gpu]; os_name == 'nt'"]
)
def test_a_pin_stays_if_the_marker_has_no_opposite_or_only_adds_extras(line):
    assert add_other_platforms(["lib==2"], [line], [line]) == ["lib==2", line]


def test_constraints_also_limit_the_packages_of_other_platforms(tmp_path):
    constraints = tmp_path / "constraints.txt"
    constraints.write_text("lib<2\nunused<3\n")
    line = "lib ; os_name == 'nt'"
    assert add_other_platforms([], [f"-c {constraints}", line], [line]) == [line, "lib<2 ; os_name == 'nt'"]
