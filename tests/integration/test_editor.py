"""The editor in a real browser, in front of the cluster that `rainband edit` has started."""

from __future__ import annotations

import json
import sqlite3
import subprocess
import sys
import time
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

import pytest
from integration.test_editor_guide import Steps

from kit.browser import PATIENCE_S, Browser, chromium
from kit.editing import User, rainband_edit
from kit.own_network import own_network

pytestmark = pytest.mark.usefixtures("without_pandas")
MARKUP = "<img src=x onerror=alert(1)>'\""
# Another tab lends its token after the server has refused a request, and before the page has read the refusal.
LEND_DURING_REFUSAL = """((token) => {
  const send = fetch;
  window.fetch = async (...request) => {
    const answer = await send(...request);
    if (answer.status !== 401) return answer;
    localStorage.setItem("token", token);
    dispatchEvent(new StorageEvent("storage", { key: "token", newValue: token }));
    return answer;
  };
})"""


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    chromium()  # first of all: without one there is nothing to start
    home = tmp_path_factory.mktemp("home")
    with own_network(), rainband_edit(home / "flows", home, "-ctopology.checkpoint.interval.secs=0.2") as found:
        yield found


@pytest.fixture(scope="module")
def user(served):
    """In the end: no script has failed, and no other host was asked for anything."""
    with Browser(chromium()) as browser:
        yield User(browser)
        assert [line for line in browser.console if "the server responded with a status of 4" not in line] == []
        assert [url for url in browser.requests if not url.startswith(served.address)] == []


def create(user, served, name):
    user.browser.open(served.page)
    user.enter("name", name)
    user.click("Create")


def forget_token(user, served):
    # Not on the page itself, which stores the token again if it is still checking it.
    user.browser.open(f"{served.address}/api/me")
    user.browser.until_true("location.pathname === '/api/me'")
    user.browser.run("sessionStorage.clear(); localStorage.clear()")
    user.browser.open(f"{served.address}/#/cluster")
    user.browser.until_text("A token is needed")


def post(second, language, *tags):
    posted = f"2025-06-02T09:{second // 60:02}:{second % 60:02}Z"
    return {"posted": posted, "author": {"name": "ada", "language": language}, "tags": list(tags)}


def append(file, posts):
    with file.open("a") as lines:
        lines.writelines(json.dumps(one) + "\n" for one in posts)


def counts(posts):
    return Counter((one["posted"][14:16], tag) for one in posts for tag in one["tags"])


def until_stored(database, expected):
    end, found = time.monotonic() + PATIENCE_S, None
    while found != expected and time.monotonic() < end:
        time.sleep(0.1)
        with (
            suppress(sqlite3.OperationalError),
            closing(sqlite3.connect(f"file:{database}?mode=ro", uri=True)) as reader,
        ):
            found = {
                (start[14:16], tag): n for start, tag, n in reader.execute("SELECT window_start, tag, n FROM trending")
            }
    assert found == expected


def deploy(user, button, *says):
    user.click("Deploy")
    user.browser.until_text("The cluster would accept this flow")
    if says:
        user.click("State that carries over")
    for text in says:
        user.browser.until_text(text)
    user.click(button)
    user.browser.until_true("!document.querySelector('dialog')")


def test_trending_tags_are_built_without_sql_deployed_and_changed(user, served, monkeypatch):
    monkeypatch.setattr("kit.browser.PATIENCE_S", 4 * PATIENCE_S)  # a deploy starts four processes in turn
    folder, browser = Path(served.flows), user.browser
    first = [post(7 * n, ("en", "en", "de")[n % 3], *("rain", "tea", MARKUP)[: n % 4]) for n in range(25)]  # up to 2:48
    english = [one for one in first if one["author"]["language"] == "en"]
    append(folder / "posts.jsonl", first)
    create(user, served, "trending-tags")

    user.click("Add a source")
    user.click("File")
    user.click("posts.jsonl")
    user.click(selector="[name='option.follow']")
    user.select("time", "posted")
    user.click(selector="summary")
    user.enter("option.idle_s", "3600")  # or the silence during a slow deploy would close the last window
    assert [row["posted"] for row in user.rows()] == [one["posted"] for one in first]

    user.click("+ Step or sink")
    user.click("Filter")
    user.select("column", "author.language")
    user.enter("value", "en")
    assert [row["posted"] for row in user.rows()] == [one["posted"] for one in english]

    user.click(selector="[data-step=filtered] + .port")
    user.click("Split a list")
    assert [row["tag"] for row in user.rows()] == [tag for one in english for tag in one["tags"]]

    user.click("+ Step or sink")
    user.click("Window")
    user.click("tag")
    assert {(row["window_start"][14:16], row["tag"]): int(row["n"]) for row in user.rows()} == counts(english)

    user.click("+ Step or sink")
    user.click("SQLite")
    user.enter("step", "trending")
    user.enter("option.table", "trending")
    assert len(user.rows()) == len(counts(english))
    assert not (folder / "trending-tags.db").exists()

    deploy(user, "Deploy")
    browser.until_true("document.querySelectorAll('.results .legend li').length === 3")
    assert MARKUP in browser.text()
    closed = {key: n for key, n in counts(english).items() if key[0] < "02"}
    until_stored(folder / "trending-tags.db", closed)

    user.choose_step("filtered")
    user.enter("value", "de")
    user.choose_step("posts")
    user.enter("step", f"new {MARKUP}")
    deploy(user, "Replace", f"new {MARKUP} continues", "state of windows continues")
    later = [post(170, "de", "rain"), post(171, "en", "rain"), post(300, "de", "tea")]
    append(folder / "posts.jsonl", later)
    # The window that was open has the rows of both versions.
    until_stored(folder / "trending-tags.db", counts([*english, later[0]]))
    browser.open(f"{served.address}/#/flows/trending-tags")
    user.choose_step("trending")
    browser.until_text(f"{len(counts([*english, later[0]]))}\xa0rows in total")
    assert browser.run("document.querySelectorAll('img[src=x]').length") == 0

    saved = (folder / "trending-tags.sql").read_text()
    (folder / "again.sql").write_text(saved.replace("trending-tags.db", "again.db").replace("'de'", "'en'"))
    submit = [sys.executable, "-m", "rainband", "submit", "again.sql", "--nimbus", served.nimbus]
    subprocess.run([*submit, "-ctopology.checkpoint.interval.secs=0.2"], cwd=folder, check=True, capture_output=True)
    until_stored(folder / "again.db", counts([*english, later[1]]))
    for name in ("again", "trending-tags"):
        assert served.post(f"/api/topologies/{name}/kill", {"wait_s": 0})[0] == 200


def test_the_flow_of_the_guide_is_drawn_as_written(user, served):
    user.browser.open(served.page)
    Steps(user).draw_the_flow()
    assert len({row["region"] for row in user.rows()}) == 4
    user.click("Save")
    text = Path(served.flows, "shop.sql").read_text()
    assert "INTERVAL 2 SECOND" in text
    assert "shop.db" in text


def test_a_starting_flow_is_changed_with_the_keyboard_and_by_dragging(user, served):
    browser, file = user.browser, Path(served.flows) / "sensor-alerts.sql"
    browser.open(served.page)
    user.click("Sensor alerts")
    user.choose_step("readings")
    before, steps = file.read_text(), user.steps()
    user.click("2 bad")
    browser.until_text("line 350: field 'celsius': 'error' is not a number")

    user.choose_step("readings")
    user.press("ArrowRight", "a", "c", "Enter")  # after per_minute, Compute
    assert user.steps() == ["readings", "per_minute", "computed", "too_warm", "temperatures", "alerts"]
    user.press("Escape", "F2", *"same")
    user.press("Enter", "ArrowRight", "Delete")
    assert user.steps() == ["readings", "per_minute", "same", "temperatures", "alerts"]
    user.drag("readings", "temperatures")
    user.press("s", ctrl=True)
    assert "INSERT INTO alerts SELECT * FROM same;" in file.read_text()
    assert "INSERT INTO temperatures SELECT * FROM readings;" in file.read_text()
    user.press("z", "z", "z", "z", ctrl=True)
    assert user.steps() == steps

    file.write_text("-- somebody else's\n")
    user.click("Save")
    browser.until_text("has changed on disk since it was opened")
    assert file.read_text() == "-- somebody else's\n"
    user.click("Overwrite it")
    assert file.read_text() == before


def test_a_preview_is_charted_with_gaps_and_shows_sums_without_their_noise(user, served):
    rows = "".join(f"2025-06-02 09:{minute:02}:00,0.1\n" * 30 for minute in (0, 1, 2, 5, 6, 7, 8, 10))
    Path(served.flows, "gaps.csv").write_text(f"placed,euros\n{rows}")
    Path(served.flows, "gaps.sql").write_text("""
        CREATE TABLE orders (placed TIMESTAMP, euros DOUBLE) WITH (connector = 'file', path = 'gaps.csv');
        CREATE VIEW sums AS SELECT window_start, sum(euros) AS euros
        FROM TUMBLE(orders, placed, INTERVAL 1 MINUTE) GROUP BY ALL;
        CREATE VIEW audit AS SELECT 'delete' AS op, * FROM orders;""")
    user.browser.open(served.page)
    user.click("gaps")
    user.choose_step("sums")
    assert {row["euros"] for row in user.rows()} == {"3"}
    user.click(selector=".results [type=checkbox]")
    assert {row["euros"] for row in user.rows()} == {"3.0000000000000013"}
    for step in ("sums", "orders"):  # the table of the second has only its first 200 rows
        user.choose_step(step)
        user.click("Lines")
        user.settle()
        line = user.browser.run("document.querySelector('.results path').getAttribute('d')")
        assert "".join(filter(str.isalpha, line)) == "MLLMLLLM"
    user.choose_step("audit")  # its column op is data like any other
    user.click("+ Step or sink")
    user.click("Window")
    user.click("op")
    user.select("size unit", "second")  # so no two windows are neighbours
    user.click("Lines")
    line = user.browser.run("document.querySelector('.results path').getAttribute('d')")
    assert "".join(filter(str.isalpha, line)) == "M" * 8
    user.click("Save")


def test_a_first_chart_plots_a_measure_and_never_an_id_or_a_key(user, served):
    rows = "".join(f"2025-06-02 09:0{n}:00,{n % 2},{5 * n},{n},{100 + n}\n" for n in range(6))
    Path(served.flows, "measured.csv").write_text(f"placed,shop,cents,id,customerId\n{rows}")
    Path(served.flows, "measured.sql").write_text("""
        CREATE TABLE orders WITH (connector = 'file', path = 'measured.csv');
        CREATE VIEW ids AS SELECT placed, id FROM orders;
        CREATE VIEW sums AS SELECT shop, sum(cents) AS revenue FROM orders GROUP BY ALL;
        CREATE VIEW taxed AS SELECT revenue, 19 AS tax, shop FROM sums;""")
    user.browser.open(served.page)
    user.click("measured")
    choices = "[...document.querySelectorAll('.results select')].map((one) => one.value)"
    for step, expected in (
        ("orders", ["cents", "placed"]),
        ("ids", ["row count", "placed"]),
        ("taxed", ["revenue", "shop"]),
    ):
        user.choose_step(step)
        user.click("Bars")
        assert user.browser.run(choices)[:2] == expected


def test_the_view_both_cuts_off_neither_the_canvas_nor_the_sql(user, served):
    user.browser.resize(1440, 900)
    user.browser.open(served.page)
    user.click("Sales by region")
    user.click("Both")
    hidden = """[...document.querySelectorAll('.board, .sql, .sql textarea')].map((one) =>
      one.scrollWidth - one.clientWidth + (one.matches('.sql') ? 0 : one.scrollHeight - one.clientHeight))"""
    assert user.browser.run(hidden) == [0, 0, 0]
    assert user.browser.run("document.querySelectorAll('.arrow').length") == 5
    user.browser.resize(1280, 900)


def test_a_flow_whose_input_has_ended_is_shown_as_finished_with_its_totals(user, served, monkeypatch):
    monkeypatch.setattr("kit.browser.PATIENCE_S", 4 * PATIENCE_S)
    user.browser.open(served.page)
    user.browser.until_text("empty canvas")
    flow = served.post("/api/flows/start", {"name": "sales-by-region"})[1]
    assert served.post("/api/flows/deploy", {key: flow[key] for key in ("name", "text", "version")})[0] == 200
    for path, totals in (
        ("flows/sales-by-region", ["900 out", "900 in, "]),
        ("topology/sales-by-region/", ["900 out", "900 in, ", "fused", "(region)"]),
        ("", ["emitted909"]),  # of all spouts, including those that read the joined table
    ):
        user.browser.open(f"{served.address}/#/{path}")
        user.element(".status", "finished")
        for text in totals:
            user.browser.until_text(text)
    assert served.post("/api/topologies/sales-by-region/kill", {"wait_s": 0})[0] == 200


def test_the_chart_of_a_sink_has_only_the_rows_that_still_stand(user, served):
    def bars(written, key=(), is_read_back=False):
        rows = [{"shop": shop, "n": n, "how": how} for shop, n, how in reversed(written)]
        found = {"rows": rows, "is_read_back": is_read_back}
        steps = [{"components": ["out"], "key": key, "delete_if": {"how": "-"}}]
        address = "new URL('panels/held.js', document.querySelector('script[src]').src)"
        return user.browser.run(f"""import({address}).then(({{Held}}) => {{
          const held = new Held('', {{component: 'out'}});
          Object.assign(held, {{found: {json.dumps(found)}, refresh() {{}}}});
          held.view({{}}, {json.dumps(steps)});
          return held.results.charted.map(({{values}}) => values.shop + values.n).sort();
        }})""")

    user.browser.open(served.page)
    user.browser.until_text("empty canvas")
    assert bars([("a", 5, "-"), ("a", 6, "+"), ("a", 6, "-"), ("a", 5, "+"), ("b", 1, "-")]) == ["a5"]
    assert bars([("a", 5, "-"), ("a", 5, "+"), ("b", 1, "+"), ("b", 1, "+")], is_read_back=True) == ["b1", "b1"]
    assert bars([("a", 1, None), ("a", 2, None), ("b", 1, None), ("b", 2, None), ("b", 2, "-")], ["shop"]) == ["a2"]


def test_a_table_brings_its_key_and_types_and_a_sink_gets_the_key_of_its_input(user, served, tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript("""
            CREATE TABLE other (note TEXT);
            CREATE TABLE prices (shop TEXT, item TEXT, price NUMERIC(12,2), PRIMARY KEY (shop, item))""")
    create(user, served, "keyed")
    user.click("Add a source")
    user.click("SQLite")
    user.enter("option.url", f"sqlite:///{tmp_path}/shop.db")
    user.browser.until_text("Enter one of other, prices")
    user.enter("option.table", "other")
    user.enter("option.table", "prices")
    user.click("+ Step or sink")
    user.click("SQLite")
    user.click("Save")
    file = Path(served.flows) / "keyed.sql"
    assert "prices (\n  shop VARCHAR,\n  item VARCHAR,\n  price DECIMAL(12,2),\n  PRIMARY" in file.read_text()
    assert file.read_text().count("PRIMARY KEY (shop, item)") == 2

    user.click(selector="[data-step=prices] + .port")
    user.click("Total")
    user.click("item")
    user.choose_step("output")
    user.click("Use that as the key")
    user.click("Save")
    assert "output (\n  PRIMARY KEY (item)" in file.read_text()


def test_pasted_integers_keep_all_their_digits(user, served):
    create(user, served, "pasted")
    user.click("Both")
    user.browser.run("document.querySelector('.sql textarea').focus()")
    user.browser.type(
        "CREATE TABLE ids (id BIGINT) WITH (connector = 'socket', host = 'localhost', port = 9, format = 'json');\n"
    )
    user.settle()
    user.choose_step("ids")
    user.browser.until_text("Use these rows")
    user.browser.run("document.querySelector('.paste textarea').focus()")
    user.browser.type(f'{{"id": {2**53 + 1}}}\n{{"id": -7}}')
    user.click("Use these rows")
    assert user.rows() == [{"id": str(2**53 + 1)}, {"id": "-7"}]
    user.click("Canvas")
    for kind in ("Total", "Print"):  # which writes a log by itself, because a total changes
        user.click("+ Step or sink")
        user.click(kind)
    assert user.rows() == [{"n": "2", "op": "insert"}]
    user.click("Save")


def test_without_the_token_the_page_asks_for_it(user, served):
    forget_token(user, served)
    user.browser.open(f"{served.address}/#/flows")
    user.browser.until_text("A token is needed")
    user.enter("token", served.token)
    user.click("Use it")
    user.browser.until_text("Start with an empty canvas")
    assert served.token not in user.browser.run("location.href")


@pytest.mark.parametrize(("path", "text"), [("flows", "Start with an empty canvas"), ("flows/lent", "Both")])
def test_a_token_that_another_tab_lends_during_a_refused_request_is_used(user, served, path, text):
    browser = user.browser
    forget_token(user, served)
    browser.run(f"{LEND_DURING_REFUSAL}({json.dumps(served.token)})")
    browser.run(f"location.hash = '#/{path}'")
    browser.until_text(text)
    assert "token is needed" not in browser.text()


def test_a_mistake_in_the_text_marks_its_step_line_and_column_on_any_screen(user, served):
    browser = user.browser
    create(user, served, "typed")
    user.click("Both")
    browser.run("document.querySelector('.sql textarea').focus()")
    browser.type("CREATE VIEW one AS SELECT 1 AS n;\nCREATE VIEW two AS SELECT m FROM one;\n")
    user.settle()
    browser.until_text("Line 2, column 27")
    assert browser.run("[...document.querySelectorAll('.step.failing')].map((one) => one.dataset.step)") == ["two"]
    user.click("Save")
    browser.resize(390, 844, dark=True)
    assert browser.run("document.documentElement.scrollWidth - innerWidth") <= 0
    browser.resize(1280, 900)


def value_of(user, name):
    return user.browser.run(user.element(f"[name={json.dumps(name)}]") + ".value")


def failing_steps(user):
    return user.browser.run("[...document.querySelectorAll('.step.failing')].map((one) => one.dataset.step)")


def save_status(user):
    return user.browser.run("document.querySelector('.editor > header .facts').innerText")


def open_sales(user, served, name):
    Path(served.flows, "sales.csv").write_text("placed,amount\n2025-06-02 09:00:00,1.5\n2025-06-02 09:01:00,2.5\n")
    file = Path(served.flows, f"{name}.sql")
    file.write_text("""
        CREATE TABLE sales WITH (connector = 'file', path = 'sales.csv');
        CREATE VIEW large AS SELECT * FROM sales WHERE amount > 1;
        CREATE VIEW few AS SELECT * FROM large LIMIT 5;
        CREATE VIEW sums AS SELECT window_start, count(*) AS n
        FROM TUMBLE(large, placed, INTERVAL 1 MINUTE) GROUP BY ALL;""")
    user.browser.open(served.page)
    user.click(name)
    return file


def test_refused_input_stays_marks_its_box_and_blocks_the_deploy(user, served):
    browser, file = user.browser, open_sales(user, served, "refused")
    user.choose_step("few")
    user.enter("query", "SELECT (amount FROM large")
    user.choose_step("sums")
    user.enter("size", "1.5")
    user.click("amount")
    user.click("Flows")
    user.click("refused")
    user.choose_step("large")
    user.click("Save")
    assert (failing_steps(user), save_status(user)) == (["few", "sums"], "not saved")
    user.click("Deploy")
    browser.until_text("Correct this before you deploy")
    assert "few › Query: The brackets in the query do not match" in browser.text()
    assert "sums › Length: The length of the window is '1.5 minutes'" in browser.text()
    assert browser.run("document.querySelector('dialog .sure').disabled")
    user.click("Show")
    assert value_of(user, "size") == "1.5"
    user.enter("size", "2")
    user.choose_step("few")
    assert value_of(user, "query") == "SELECT (amount FROM large"
    user.click("Discard my input")
    user.click("Save")
    assert (failing_steps(user), save_status(user)) == ([], "saved as refused.sql")
    assert "window_start, amount, count(*)" in file.read_text()
    assert "INTERVAL 2 MINUTE" in file.read_text()

    user.choose_step("large")
    user.enter("value", "0,5")
    user.click("Deploy")
    browser.until_text("Correct this before you deploy")
    assert "large › Conditions: The column amount is a number, but '0,5' is not" in browser.text()
    assert browser.run("document.querySelector('dialog .sure').disabled")
    user.click("Cancel")
    user.click("Discard my input")
    user.click("Save")


def test_what_is_typed_without_a_connection_is_not_called_saved_until_it_is(user, served):
    browser, file = user.browser, open_sales(user, served, "offline")
    user.choose_step("large")
    user.click("Both")
    browser.run("window.send = fetch; window.fetch = () => Promise.reject(new TypeError('offline'))")
    user.enter("value", "2")
    browser.run("document.querySelector('.sql textarea').focus()")
    browser.type("-- typed offline\n")
    user.click("Save")
    assert save_status(user) == "not saved"
    browser.run("window.fetch = send")
    user.click("Save")
    assert save_status(user) == "saved as offline.sql"
    assert "-- typed offline" in file.read_text()
    assert "amount > 2" in file.read_text()
