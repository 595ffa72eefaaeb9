"""The options `each` and `envelope` of a table."""

import pytest

from kit.items import message
from kit.queries import cluster_to_kill_in, run, topology_of, written
from rainband import RainbandError

pytestmark = pytest.mark.slow
OPTIONS = "each = 'events', envelope = ['text']"


def script(folder, options, columns="(id INT, text TEXT)"):
    return f"CREATE TABLE notes {columns} WITH (connector = 'file', path = '{folder}', {options}); FROM notes"


def test_columns_are_inferred_from_the_items(tmp_path):
    (tmp_path / "in").write_text(message([]) + message([1, 2], indent=2))
    assert run(script(tmp_path, OPTIONS, columns="")).rows == [(1, "a"), (2, "a")]


def test_a_misspelled_envelope_key_gets_a_notice(tmp_path):
    (tmp_path / "in").write_text(message([1, 2]))
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script(tmp_path, "each = 'events', envelope = ['txt']")))
        cluster.advance(3)
        (notice,) = running.errors()
    assert "nothing matches 'txt'" in notice.error


def test_a_replay_keeps_only_the_bad_item(tmp_path):
    (tmp_path / "in").write_text(message([1, "bad", 2]))
    with cluster_to_kill_in() as cluster:
        for options in ("each = 'wrong'", OPTIONS):
            running = cluster.submit(topology_of(script(tmp_path, f"{options}, follow = true")), replace=True)
            cluster.advance(3)
        result = running.replay_dead_letters()
        cluster.advance(3)
        assert (result.replayed, result.left) == (1, 1)
        assert written() == [(1, "a"), (2, "a")]


@pytest.mark.parametrize(
    "options",
    ["connector = 'generated'", "connector = 'kafka', servers = '127.0.0.1', format = 'debezium-json'"],
)
def test_other_tables_refuse_the_option(options):
    with pytest.raises(RainbandError, match="no option each"):
        topology_of(f"CREATE TABLE notes (id INT PRIMARY KEY) WITH ({options}, each = 'events'); FROM notes")
