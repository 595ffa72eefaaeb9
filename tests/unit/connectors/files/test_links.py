"""Which of a file's several names FileSpout reads."""

from rainband.connectors.files.source.listing import LocalFiles


def test_only_a_symbolic_link_that_nobody_named_is_left_out(tmp_path):
    (tmp_path / "monday.log").write_text("rain\n")
    (tmp_path / "current.log").symlink_to("monday.log")
    (tmp_path / "tuesday.log").hardlink_to(tmp_path / "monday.log")

    def paths(*patterns, followed=False):
        return [entry.path for entry in LocalFiles(patterns, str(tmp_path)).matching(followed)]

    assert paths("*.log") == paths("monday.log", "*.log") == ["monday.log", "tuesday.log"]
    assert paths("current.log", "monday.log") == ["current.log", "monday.log"]
    assert len(paths("*.log", followed=True)) == 1
