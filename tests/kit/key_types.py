"""Checks which keys find the row of a column of each type."""

from contextlib import closing
from types import SimpleNamespace

from rainband.connectors.database.connection import engine_of
from rainband.tables import SqlTable


def check_key_types(url, *cases):
    """A case is a type, a value in SQL, keys that find it, and keys that do not.

    Each is asked for alone and together with the others, and then as a part of a key of two columns.
    """
    engine, wrong = engine_of("test", url), []
    columns = ", ".join([f"c{at} {case[0]}" for at, case in enumerate(cases)])
    with engine.begin() as connection:
        connection.exec_driver_sql(f"CREATE TABLE key_types (n INT, {columns})")
        connection.exec_driver_sql(f"INSERT INTO key_types VALUES (1, {', '.join([case[1] for case in cases])})")
    engine.dispose()
    for at, (kind, _, right, others) in enumerate(cases):
        for key, whole in [(f"c{at}", lambda part: part), (["n", f"c{at}"], lambda part: ("1", part))]:
            table = SqlTable("key_types", key=key, url=url, columns=["n"])
            table.prepare(SimpleNamespace(report_notice=lambda text: None))
            with closing(SimpleNamespace(close=table.cleanup)):
                alone = [[part] for part in right + others if isinstance(key, str)]
                for parts in [*alone, list(dict.fromkeys(others + right))]:
                    found = table(list(map(whole, parts)))
                    expected = [part for part in parts if any(part is one for one in right)]
                    if found != {whole(part): {"n": 1} for part in expected}:
                        wrong.append((kind, key, parts, found))
    assert not wrong, "\n".join(map(str, wrong))
