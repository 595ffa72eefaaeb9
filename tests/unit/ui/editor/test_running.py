"""How a text differs from the one that runs."""

from rainband.ui.editor.running import NEW_PLACE, differences, with_values

RUNNING = """SET parallelism = 1;
CREATE TABLE a WITH (connector = 'file', path = 'a.csv');
CREATE VIEW v AS SELECT *
FROM a WHERE w = 'x';
CREATE TABLE b WITH (connector = 'print');
INSERT INTO b SELECT * FROM v;"""


def test_comments_and_white_space_are_no_difference():
    assert differences(RUNNING, "-- mine\n" + RUNNING.replace("\n", "\r\n").replace(" FROM", "  /* all */ FROM")) == ()


def test_each_step_has_its_lines():
    (found,) = differences(RUNNING, RUNNING.replace("'x'", "'X'"))
    assert (found.name, found.how) == ("v", "changed")
    assert found.lines == (" CREATE VIEW v AS SELECT *", "-FROM a WHERE w = 'x';", "+FROM a WHERE w = 'X';")


def test_a_rename_and_a_setting_are_differences():
    found = differences(RUNNING, RUNNING.replace(" v", " u").replace("= 1", "= 2"))
    assert {one.name: one.how for one in found} == {"": "changed", "u": "added", "b": "changed", "v": "removed"}


def test_another_key_for_the_same_table_is_noted_and_so_is_another_table():
    sink = "CREATE TABLE o (PRIMARY KEY ({})) WITH (connector = 'sqlite', url = 'sqlite:///o'{}); INSERT INTO o FROM t;"
    changes = [("a, b, c", ""), ("b, a", ""), ("c", ", table = 'new'")]
    notes = [differences(sink.format("a, b", ""), sink.format(*change))[0].note for change in changes]
    assert [note.partition(", even")[0] for note in notes] == ["Its table keeps the key (a, b)", "", NEW_PLACE]
    assert differences(sink.format("a", ""), sink.format("a", ", table = 'o'"))[0].note == ""


def test_another_value_of_a_parameter_is_a_change_of_its_step():
    text = (
        "CREATE TABLE o WITH (connector = 'sqlite', url = 'sqlite:///o.db', table = $to); INSERT INTO o SELECT '$to';"
    )
    running = with_values(text, {"to": "it's"})
    assert "table = 'it''s'); INSERT INTO o SELECT '$to'" in running
    (change,) = differences(running, with_values(text, {"to": "other"}))
    assert (change.name, change.note) == ("o", NEW_PLACE)
