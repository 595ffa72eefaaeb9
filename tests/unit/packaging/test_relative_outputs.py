"""A submit warns of each relative path of a sink."""

import pytest

from rainband.packaging.relative_outputs import warn_of_relative_outputs
from rainband.sinks import FileSink, PrintSink, SqlSink
from rainband.streams import StreamBuilder


def warn(*sinks):
    builder = StreamBuilder("shop")
    rows = builder.source([{"n": 1}])
    for number, sink in enumerate(sinks):
        rows.write(sink, name=f"sink{number}")
    return list(warn_of_relative_outputs(builder.create_topology()))


@pytest.mark.parametrize(
    ("sink", "path", "advice"),
    [
        (FileSink("out"), "out", "/home/ada/rainband-outputs/shop/out"),
        (FileSink("~/out"), "~/out", "/home/ada/out"),
        (FileSink("file://../../out/"), "../../out/", "/home/ada/rainband-outputs/shop/out"),
        (SqlSink("t", url="sqlite:///shop.db"), "shop.db", "sqlite:////home/ada/rainband-outputs/shop/shop.db"),
        (SqlSink("t", url="sqlite:///file:a.db?uri=true"), "a.db", "sqlite:////home/ada/rainband-outputs/shop/a.db"),
    ],
)
def test_the_warning_names_the_path_its_old_files_and_a_better_one(sink, path, advice, monkeypatch):
    monkeypatch.setenv("HOME", "/home/ada")
    (warning,) = warn(sink)
    assert f"relative path {path}, so every deploy starts a new one" in warning
    assert "outputs/shop/RUN" in warning
    assert warning.endswith(f"such as {advice}")


def test_the_tables_of_one_database_get_one_warning():
    assert len(warn(SqlSink("a", url="sqlite:///shop.db"), SqlSink("b", url="sqlite:///shop.db"))) == 1


def test_other_destinations_get_none():
    urls = ["sqlite:////data/shop.db", "sqlite://", "sqlite:///:memory:", "postgresql://host/shop"]
    tables = [SqlSink("t", url=url) for url in urls]
    assert warn(*tables, SqlSink("t", secret="shop"), FileSink("/data/out"), FileSink("s3://a/b"), PrintSink()) == []
