"""The editor's forms keep what is typed, and those of servers make flows that run. The tests share one editor."""

import json
import os
import sqlite3
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from servers import brokers
from servers.kafka import CACHE, KafkaBroker
from servers.postgres import LogicalPostgres

from kit import confirming
from kit.browser import PATIENCE_S, Browser, chromium
from kit.connectors import until
from kit.editing import User, rainband_edit
from kit.needs import missing, started
from kit.own_network import own_network

pytestmark = pytest.mark.usefixtures("without_pandas")
long_only = pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")


class Desk(User):
    def __init__(self, home, served, browser):
        super().__init__(browser)
        self.home = home
        self.served = served
        self.sales = f"CREATE TABLE sales WITH (connector = 'file', path = '{home}/sales.csv');\n"

    def open(self, name, text, step):
        self.file = Path(self.served.flows, f"{name}.sql")
        self.file.write_text(text)
        self.browser.open(f"{self.served.address}/#/flows/{name}")
        self.choose_step(step)

    def save(self):
        self.click("Save")
        self.browser.until_text("saved as")
        return self.file.read_text()

    def until_dialog(self, text):
        self.browser.until_true(f"document.querySelector('dialog[open]')?.innerText.includes({json.dumps(text)})")

    def deploy(self):
        self.click("Deploy")
        self.until_dialog("The cluster would accept this flow")
        self.click(selector="dialog button.sure")

    def add(self, button, title, options):
        self.click(button)
        self.click(title)
        for option, value in options.items():
            self.enter(f"option.{option}", value)

    def look(self, name):
        if folder := os.environ.get("RAINBAND_PICTURES"):
            self.browser.picture(Path(folder, f"{name}.png"))


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    chromium()
    home = tmp_path_factory.mktemp("home")
    (home / "secrets").mkdir(mode=0o700)
    (home / "sales.csv").write_text("item,qty,sold\n" + "".join(f"tea,{n},2026-03-02 1{n}:00:00\n" for n in range(4)))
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
        expected = ("the server responded with a status of", "a dialog: beforeunload")
        assert [line for line in browser.console if not any(part in line for part in expected)] == []


def test_a_number_is_written_as_a_number_or_refused(desk):
    desk.open("numbers", desk.sales + "CREATE VIEW large AS SELECT * FROM sales WHERE qty > 2;", "large")
    desk.enter("value", "0,5")
    desk.browser.until_text("The column qty is a number, but '0,5' is not")
    desk.look("refused-number")
    desk.enter("value", ".5 ")
    assert [row["qty"] for row in desk.rows()] == ["1", "2", "3"]
    assert desk.save().endswith("qty > 0.5;")


def test_a_duration_keeps_its_unit_while_its_amount_is_empty(desk):
    query = "SELECT window_start, count(*) AS n FROM TUMBLE(sales, sold, INTERVAL 1 HOUR) GROUP BY ALL"
    desk.open("hours", f"{desk.sales}CREATE VIEW hours AS {query};", "hours")
    desk.browser.run(f"{desk.element('[name=size]')}.select()")
    desk.press("Delete", "2")
    assert "INTERVAL 2 HOUR" in desk.save()


def test_a_box_of_sql_stays_one_and_an_unsaved_flow_is_listed(desk):
    desk.open("typed", desk.sales + "CREATE VIEW query AS SELECT s.* FROM sales AS s;", "query")
    desk.enter("query", "SELECT itme FROM sales")
    desk.browser.until_text("query › Query")
    desk.enter("query", "SELECT item FROM sales")
    desk.enter("step", "items")
    assert desk.browser.run(f"{desk.element('[name=query]')}.value") == "SELECT item FROM sales"
    desk.file.unlink()
    desk.click("Flows")
    desk.browser.until_true("/typed\\s+not running\\s+not saved/.test(document.body.innerText)")
    desk.look("flows")


def test_a_parameter_is_used_before_there_is_a_sink_and_survives_another_page(desk):
    desk.open("paced", "CREATE TABLE ids (id BIGINT) WITH (connector = 'generated');", "ids")
    desk.enter("option.rows", "$rows")
    desk.save()
    desk.click("Deploy")
    desk.enter("parameter rows", "7")
    desk.click("Use these values")
    desk.until_dialog("Previews now use these values")
    assert not desk.browser.run("!!document.querySelector('dialog .problem')")
    desk.click("Cancel")
    desk.click("Cluster")
    desk.browser.run("history.back()")
    desk.browser.until_text("Preview: 7\N{NO-BREAK SPACE}rows")


def write_sink(url):
    return f"CREATE TABLE output WITH (connector = 'sqlite', url = '{url}');\nINSERT INTO output SELECT * FROM sales;"


def test_the_dialog_says_where_a_file_will_be_and_how_to_empty_its_table(desk):
    desk.open("placed", desk.sales + write_sink("sqlite://half.db"), "output")
    desk.element(".field.wrong [name='option.url']")
    desk.enter("option.url", "sqlite:///rel.db")
    desk.click("Deploy")
    desk.until_dialog("outputs/placed/rel.db")
    desk.click(selector="[name=empty]")
    desk.click("In a terminal")
    desk.until_dialog("add owns_table = true to the options of output")
    desk.look("relative")
    desk.click("Cancel")


@long_only
def test_the_table_of_another_flow_is_refused(desk):
    with closing(sqlite3.connect(desk.home / "other.db")) as database:
        database.execute("CREATE TABLE output (shop TEXT PRIMARY KEY, qty BIGINT)")
    desk.open("intruder", desk.sales + write_sink(f"sqlite:///{desk.home}/other.db"), "output")
    desk.click("Deploy")
    desk.until_dialog("The table output already exists with other columns")
    desk.look("other-table")
    assert desk.browser.run("document.querySelector('dialog .sure').disabled")
    desk.click("Cancel")


@long_only
def test_a_flow_that_fails_after_it_was_accepted_counts_as_saved(desk):
    desk.open("failing", desk.sales + write_sink(f"sqlite:///{desk.home}/fine.db"), "output")
    desk.enter("option.url", f"sqlite:///{desk.home}/sales.csv/below-a-file.db")
    desk.deploy()
    desk.element("dialog .problem")
    desk.click("Cancel")
    desk.browser.until_text("saved as failing.sql")
    desk.enter("option.url", f"sqlite:///{desk.home}/fine.db")
    assert "fine.db" in desk.save()
    desk.served.post("/api/topologies/failing/kill", {"drop_state": True})


# Each starts its server, and returns its URL, and the title and the options of the forms of its sink and its source.


def start(server_class, stack):
    server = stack.enter_context(closing(started(server_class)))
    server.start()
    return server


def start_kafka(stack, folder):
    if not (CACHE / "jars").is_dir():
        missing("there is no Kafka")
    broker = started(lambda: KafkaBroker(folder))
    broker.start()
    stack.callback(broker.kill)
    broker.create_topic("sold", 1)
    return "", *[("Kafka", {"servers": broker.servers, "topic": "sold"})] * 2


def start_postgres(stack, folder):
    import psycopg

    url = start(LogicalPostgres, stack).url
    with psycopg.connect(url) as connection:
        connection.execute("CREATE TABLE sold (item TEXT PRIMARY KEY, qty BIGINT)")
    return url, *[(title, {"secret": "server", "table": "sold"}) for title in ("PostgreSQL", "PostgreSQL changes")]


def start_mqtt(stack, folder):
    return start(brokers.Mosquitto, stack).url, *[("MQTT", {"secret": "server", "topic": "sold"})] * 2


def start_redis(stack, folder):
    return start(brokers.Redis, stack).url, *[("Redis", {"secret": "server", "stream": "sold"})] * 2


def start_rabbitmq(stack, folder):
    rabbit = confirming.Rabbit()
    rabbit.start(stack, folder)
    rabbit.fill("sold", 0)
    return rabbit.url, *[("RabbitMQ", {"secret": "server", "queue": "sold"})] * 2


def start_nats(stack, folder):
    nats = confirming.Nats()
    nats.server = start(brokers.Nats, stack)
    nats.ask(lambda streams: streams.add_stream(name="sold", subjects=["sold"]))
    return nats.server.url, *[("NATS JetStream", {"secret": "server", name: "sold"}) for name in ("subject", "stream")]


SERVERS = [start_kafka, start_postgres, start_mqtt, start_redis, start_rabbitmq, start_nats]


@long_only
@pytest.mark.parametrize("start_server", SERVERS, ids=lambda function: function.__name__.removeprefix("start_"))
def test_rows_pass_through_a_server_whose_sink_and_source_were_made_in_forms(desk, start_server, tmp_path):
    def has_arrived():
        with rows.open("a") as file:  # again and again, because a topic may drop what is sent before a subscription
            file.write("tea,2\n")
        with suppress(sqlite3.OperationalError), closing(sqlite3.connect(desk.file.with_suffix(".db"))) as reader:
            return reader.execute("SELECT DISTINCT item, qty FROM output_2").fetchall() == [("tea", 2)]

    name, rows = start_server.__name__, tmp_path / "rows.csv"
    rows.write_text("item,qty\ntea,2\n")
    with ExitStack() as stack:
        url, sink, source = start_server(stack, tmp_path)
        (desk.home / "secrets" / "server").touch(mode=0o600)
        (desk.home / "secrets" / "server").write_text(url)
        key = ", PRIMARY KEY (item)" * (start_server is start_postgres)
        options = f"connector = 'file', path = '{rows}', follow = true"
        desk.open(name, f"CREATE TABLE sales (item TEXT, qty BIGINT{key}) WITH ({options});", "sales")
        desk.add("+ Step or sink", *sink)
        desk.add("+ Source", *source)
        if not desk.browser.run("!!document.querySelector('.paste')"):
            desk.click("Paste rows")
        desk.enter("rows", '{"item": "jam", "qty": 1}')
        desk.click("Use these rows")
        assert desk.rows() == [{"item": "jam", "qty": "1"}]
        desk.look(name)
        desk.add("+ Step or sink", "SQLite", {})
        stack.callback(desk.served.post, f"/api/topologies/{name}/kill", {"wait_s": 0, "drop_state": True})
        desk.deploy()
        desk.browser.until_text("No undeployed changes")
        until(has_arrived)
        assert not url or url not in desk.file.read_text()
