"""The editor treats a text and its parameters as one version, and its dialog says what a deploy will do."""

import json
import os
import sqlite3
import urllib.request
from contextlib import closing, suppress
from pathlib import Path

import pytest
import sqlalchemy
from servers import free_port
from servers.kafka import CACHE, KafkaBroker
from servers.postgres import Postgres

from kit.browser import PATIENCE_S, Browser, chromium
from kit.connectors import until
from kit.editing import User, rainband_edit
from kit.needs import missing, started
from kit.own_network import own_network

pytestmark = [
    pytest.mark.usefixtures("without_pandas"),
    pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1"),
]
ACCEPTED = "The cluster would accept this flow"


class Desk(User):
    def __init__(self, home, served, browser):
        super().__init__(browser)
        self.home = home
        self.served = served

    def open(self, name, text):
        Path(self.served.flows, f"{name}.sql").write_text(text)
        self.browser.open(f"{self.served.address}/#/flows/{name}")
        self.element(".step")
        self.settle()

    def review(self, *texts):
        """Open the dialog, and wait until it says these things."""
        self.click("Deploy")
        self.until_dialog(*texts)

    def until_dialog(self, *texts):
        for text in texts:
            self.browser.until_true(f"document.querySelector('dialog[open]')?.innerText.includes({json.dumps(text)})")

    def confirm(self):
        self.until_dialog(ACCEPTED)
        self.click(selector="dialog button.sure")
        self.browser.until_true("!document.querySelector('dialog')")

    def type_sql(self, text):
        self.click("Both")
        self.browser.run("document.querySelector('.sql textarea').select()")
        self.browser.type(text)
        self.settle()

    def value(self, name):
        return self.browser.run(f"{self.element(f'[name={json.dumps(name)}]')}.value")

    def sink(self, file, key):
        url = f"sqlite:///{self.home}/{file}"
        return f"CREATE TABLE output (PRIMARY KEY ({key})) WITH (connector = 'sqlite', url = '{url}');\n"

    def stored(self, file):
        with suppress(sqlite3.OperationalError), closing(sqlite3.connect(self.home / file)) as reader:
            return dict(reader.execute("SELECT * FROM output"))

    def kill(self, name):
        assert self.served.post(f"/api/topologies/{name}/kill", {})[0] == 200
        self.browser.until_text("not running")

    def look(self, name):
        if folder := os.environ.get("RAINBAND_PICTURES"):
            self.browser.picture(Path(folder, f"{name}.png"))


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    chromium()
    home = tmp_path_factory.mktemp("home")
    (home / "secrets").mkdir(mode=0o700)
    (home / "jan.csv").write_text("item,qty\ntea,1\njam,5\n")
    (home / "feb.csv").write_text("item,qty\nrum,7\n")
    options = "-ctopology.checkpoint.interval.secs=0.2", f"--secrets={home / 'secrets'}"
    with (
        pytest.MonkeyPatch.context() as patch,
        own_network(),
        rainband_edit(home / "flows", home, *options) as served,
        Browser(chromium()) as browser,
    ):
        patch.setattr("kit.browser.PATIENCE_S", 2 * PATIENCE_S)  # a deploy starts several processes in turn
        browser.log_in(served.page)
        yield Desk(home, served, browser)
        expected = ("the server responded with a status of 4", "a dialog: beforeunload")
        assert [line for line in browser.console if not any(part in line for part in expected)] == []


def test_parameters_are_part_of_the_version(desk):
    browser = desk.browser
    text = f"""CREATE TABLE sales (item TEXT, qty INT) WITH (connector = 'file', path = $file);
CREATE VIEW large AS SELECT * FROM sales WHERE qty > $min;
{desk.sink("months.db", "item")}INSERT INTO output SELECT * FROM large;"""
    desk.open("months", text)
    desk.click("Deploy")
    desk.enter("parameter file", f"{desk.home}/jan.csv")
    desk.enter("parameter min", "2")
    desk.click("Use these values")
    desk.until_dialog(ACCEPTED)
    browser.requests.clear()
    browser.run(f"button = {desk.element('dialog .sure')}; button.click(); button.click()")
    browser.until_text("Version 1 has finished")
    assert len([url for url in browser.requests if url.endswith("/flows/deploy")]) == 1

    browser.reload()
    browser.until_text("$min = 2")
    browser.until_true("!document.body.innerText.includes('has no value')")
    desk.review("Replace the finished months", "the results will not change")
    desk.enter("parameter min", "0,5")
    desk.click("Cancel")
    desk.review(ACCEPTED)
    assert desk.value("parameter min") == "2"
    desk.enter("parameter min", "0,5")
    desk.click("Use these values")
    desk.until_dialog("Correct this before you deploy")
    desk.enter("parameter min", "2")
    desk.enter("parameter file", f"{desk.home}/feb.csv")
    desk.click("Use these values")
    desk.until_dialog("The input of sales has changed.")
    browser.until_text("Undeployed changes: sales (changed)")
    desk.look("new-input")
    desk.confirm()
    browser.until_text("Version 2 has finished. No undeployed changes")
    assert desk.stored("months.db") == {"jam": 5, "rum": 7}
    desk.look("parameters")

    desk.kill("months")
    desk.review("Roll back to run it again", "its state was kept")
    desk.look("killed")
    desk.click("Cancel")

    other = f"""CREATE TABLE sales WITH (connector = 'file', path = '{desk.home}/jan.csv');
{desk.sink("months.db", "shop")}INSERT INTO output SELECT item AS shop FROM sales;"""
    desk.open("other", other)
    desk.review("The table output already exists with other columns: it lacks shop")
    desk.look("other-table")


def test_a_finished_total_gets_another_file_only_from_the_beginning(desk):
    text = f"""CREATE TABLE sales (item TEXT, qty INT) WITH (connector = 'file', path = $file);
{desk.sink("totals.db", "item")}INSERT INTO output SELECT item, sum(qty) AS qty FROM sales GROUP BY item;"""
    desk.open("totals", text)
    desk.click("Deploy")
    desk.enter("parameter file", f"{desk.home}/jan.csv")
    desk.click("Use these values")
    desk.confirm()
    desk.browser.until_text("Version 1 has finished")
    desk.review(ACCEPTED)
    desk.enter("parameter file", f"{desk.home}/feb.csv")
    desk.click("Use these values")
    desk.until_dialog("The cluster would reject", "results are final")
    desk.look("final")
    desk.click(selector="[name=start-over]")
    desk.confirm()
    until(lambda: desk.stored("totals.db") == {"tea": 1, "jam": 5, "rum": 7})
    desk.kill("totals")


def test_a_refused_formula_never_overwrites_a_later_edit(desk):
    text = f"""CREATE TABLE sales WITH (connector = 'file', path = '{desk.home}/jan.csv');
CREATE VIEW more AS SELECT *, qty AS twice FROM sales;"""
    desk.open("formula", text)
    desk.choose_step("more")
    desk.enter("expression", "round(qty * 2")
    desk.browser.until_text("Discard my input")
    desk.type_sql(text.replace("qty AS twice", "round(qty * 2) AS twice, 1 AS one"))
    desk.click("Save")
    desk.browser.until_text("saved as formula.sql")
    assert "Discard my input" not in desk.browser.text()
    assert "round(qty * 2) AS twice, 1 AS one" in Path(desk.served.flows, "formula.sql").read_text()


def test_a_killed_flow_with_the_only_copy_of_its_rows_is_resumed(desk):
    port = free_port()

    def post(qty):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with suppress(OSError), opener.open(f"http://127.0.0.1:{port}/", b'{"item": "tea", "qty": %d}' % qty):
            return True

    text = f"""CREATE TABLE sales (item TEXT, qty INT) WITH (connector = 'webhook', port = {port});
{desk.sink("hooks.db", "item")}INSERT INTO output SELECT item, sum(qty) AS qty FROM sales GROUP BY item;"""
    desk.open("hooks", text)
    desk.review()
    desk.confirm()
    until(lambda: post(1))
    until(lambda: desk.stored("hooks.db") == {"tea": 1})
    desk.kill("hooks")
    desk.review("Replace the killed hooks", "continues where it was killed")
    desk.confirm()
    until(lambda: post(2))
    until(lambda: desk.stored("hooks.db") == {"tea": 3})
    desk.click("Stop")
    desk.browser.until_text("is stopped")
    desk.review("Replace the stopped hooks")
    desk.click("Cancel")
    desk.kill("hooks")


def test_the_forms_of_kafka_and_postgresql_with_a_secret(desk, tmp_path, request):
    from confluent_kafka import Producer

    if not (CACHE / "jars").is_dir():
        missing("there is no Kafka")
    broker = started(lambda: KafkaBroker(tmp_path))  # in the network of the editor
    broker.start()
    request.addfinalizer(broker.kill)
    postgres = started(Postgres)
    postgres.start()
    request.addfinalizer(postgres.close)
    broker.create_topic("sales", 1)
    producer = Producer({"bootstrap.servers": broker.servers})
    producer.produce("sales", b'{"item": "tea", "qty": 2}')
    assert producer.flush(PATIENCE_S) == 0
    (desk.home / "secrets" / "shop").write_text(postgres.url)
    (desk.home / "secrets" / "shop").chmod(0o600)
    database = sqlalchemy.create_engine(postgres.url.replace(":", "+psycopg:", 1), poolclass=sqlalchemy.NullPool)
    with database.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE output (name TEXT)")

    def stored():
        with suppress(sqlalchemy.exc.ProgrammingError), database.connect() as connection:
            return list(map(tuple, connection.exec_driver_sql("SELECT item, qty FROM sold")))

    desk.browser.open(f"{desk.served.address}/#/flows/servers")
    desk.click("Add a source")
    desk.click("Kafka")
    desk.enter("option.servers", broker.servers)
    desk.enter("option.topic", "sales")
    desk.browser.until_text("tea")
    desk.click("+ Step or sink")
    desk.click("PostgreSQL")
    desk.enter("option.secret", "shop")
    desk.review("The table output already exists with other columns")
    desk.click("Cancel")
    desk.enter("option.table", "sold")
    desk.look("forms")
    desk.review()
    desk.confirm()
    until(lambda: stored() == [("tea", 2)])
    assert postgres.url not in Path(desk.served.flows, "servers.sql").read_text()
    desk.kill("servers")
