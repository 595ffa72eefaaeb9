"""The page in a real browser, in front of a cluster of real processes."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from kit import renamed_shop, scaled_jobs
from kit.browser import Browser, chromium
from kit.editing import User
from kit.own_network import own_network
from kit.placed import project_module
from rainband.core.config.settings import Config
from rainband.local.cluster import LocalCluster
from rainband.sinks import FileSink
from rainband.streams import StreamBuilder
from rainband.topology.plan import Plan
from rainband.ui.server import PageServer

shop, sales, mistaken = project_module("shop"), project_module("sales"), project_module("mistaken")
DRAW_A_LOOP = """async (width) => {
  const [{ graph }, { render }] = await Promise.all([import("./graph/graph.js"), import("./dom.js")]);
  const now = await (await import("./live.js")).ask("/api/topologies/shop");
  const long = "campaignwindowsummarizer";
  const edge = (source, target, stream) => ({ ...now.edges[0], source, target, stream, grouping: "shuffle" });
  const edges = [edge("seeds", "fetch", "default"), edge("fetch", long, "default"), edge(long, "fetch", "outlinks")];
  const components = { seeds: now.components.orders, fetch: now.components.parse, [long]: now.components.parse };
  const room = document.body.appendChild(document.createElement("div"));
  render(room, graph({ ...now, components, edges }, width, [], () => "#", new Set()));
  const all = (selector) => [...room.querySelectorAll(selector)];
  const cut = all("strong span").filter((part) => part.scrollWidth > part.clientWidth).map((part) => part.innerText);
  room.remove();
  return [all(".edge-label.feedback").map((label) => label.title), cut];
}"""

# The page of a topology with 25 components in 13 layers, whose workers have not reported any edges yet.
DRAW_A_LARGE_GRAPH = """(async () => {
  const [{ TopologyPage }, { render }] = await Promise.all([import("./topology.js"), import("./dom.js")]);
  const now = await (await import("./live.js")).ask("/api/topologies/shop");
  const names = Array.from({ length: 25 }, (_, index) => `validate-step-${index}`);
  const components = Object.fromEntries(names.map((name) => [name, { ...now.components.parse, component: name }]));
  const edges = names.slice(1).map((target, at) => ({ source: names[at - at % 2], stream: "default", target }));
  const main = document.body.appendChild(document.createElement("main"));
  document.getElementById("page").hidden = true;
  const page = new TopologyPage({ name: "shop" }, () => render(main, page.view()));
  page.close();
  Object.assign(page, { follow: () => {}, plan: { components: {}, edges, steps: [] }, isPlanKnown: true });
  page.stream.take({ ...now, components, edges: [] });
})()"""
SHOW_LARGE_IDS = """(async () => {
  const modules = await Promise.all(["./json.js", "./panels/results.js", "./dom.js"].map((path) => import(path)));
  const [{ parse }, { Results }, { render }] = modules;
  const results = new Results(() => {}, true);
  results.chosen.shape = "Table";
  results.show(parse(`[
    {"id": 1234567890123456788, ">a": [-9007199254740993, 0.1234567890123456]},
    {"id": 1234567890123456789, ">a": [1e21]}
  ]`), { sorts: true });
  const room = document.createElement("div");
  render(room, results.view());
  return [...room.querySelectorAll("tr")].map((row) => [...row.children].map((cell) => cell.textContent));
})()"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    chromium()  # first of all: without one there is nothing to start
    with own_network(), LocalCluster(processes=True, supervisors=1, slots=4) as found:
        yield found


@pytest.fixture(scope="module")
def server(cluster: LocalCluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[PageServer]:
    with PageServer(cluster, Config({"ui.port": 0}), tmp_path_factory.mktemp("state")) as server:
        running = cluster.submit(shop.topology(), config={"topology.probe.interval.secs": 30})
        running.wait_until(lambda now: now.errors > 0 and now.diagnosis.component == "fraud-score", timeout_s=120)
        yield server


@pytest.fixture(scope="module")
def address(server: PageServer) -> str:
    return f"{server.address}/"


@pytest.fixture(scope="module")
def browser(server: PageServer, address: str) -> Iterator[Browser]:
    """In the end: nothing in the console, and no other host was asked for anything."""
    with Browser(chromium()) as made:
        made.log_in(server.link)
        yield made
        assert made.console == []
        assert [url for url in made.requests if not url.startswith(address)] == []


def enter_executors(user, component, executors):
    field = user.element(f'input[name="of {component}"]')
    user.browser.run(f"{field}.select()")
    user.browser.type(str(executors))


def confirm(browser, *texts):
    """Confirm the dialog once it shows these texts. The page behind it may show them before it opens."""
    for text in texts:
        browser.until_true(f"document.querySelector('dialog[open]')?.innerText.includes({json.dumps(text)})")
    User(browser).trigger(selector="dialog .sure")


def forget_refusals(browser, status):
    """Chromium logs each answer with an error status."""
    browser.console[:] = [line for line in browser.console if f"status of {status}" not in line]


def test_whoever_opens_the_page_reads_what_limits_the_topology(address: str, browser: Browser) -> None:
    browser.open(address)
    browser.until_true("document.querySelector('.node.blamed strong')?.innerText === 'fraud-score'")
    browser.until_text("fraud-score is the bottleneck")
    groupings = browser.run("[...document.querySelectorAll('.grouping')].map((one) => one.innerText)")
    assert {grouping.partition(" (")[0] for grouping in groupings} >= {"shuffle", "fields"}
    assert browser.run("document.querySelectorAll('.edge polygon').length") == 7
    emitted = "document.querySelector('.ledger dd').innerText"
    before = browser.run(emitted)
    browser.until_true(f"{emitted} !== '{before}'")


def test_a_second_tab_needs_no_link_but_another_browser_does(address, browser):
    browser.open(address)
    browser.until_text("in flight")
    with browser.second_tab():
        browser.open(f"{address}#/topology/shop/")
        browser.until_text("fraud-score is the bottleneck")
    with Browser(chromium()) as other:
        other.open(address)
        other.until_text("Open the link that rainband has printed")


def test_each_page_shows_live_data_on_any_screen_in_both_colours(address: str, browser: Browser) -> None:
    for path, expected in (
        ("#/", "in flight"),
        ("#/topology/shop/", "there is no page 13"),
        ("#/topology/shop/", "orders → parse → sessions → report"),
        ("#/topology/shop/fraud-score", "bot-17"),
        ("#/topology/shop/", "Worker memory"),
        ("#/events/shop/", "New error in prices: LookupError"),
        ("#/settings/shop/", "topology.workers"),
        ("#/stacks/shop/", "Thread MainThread"),
        ("#/logs/shop/prices", "LookupError: there is no page 13"),
        ("#/cluster", "2 of 4 slots in use"),
    ):
        browser.open(address + path)
        for width, dark in ((1280, False), (390, True)):
            browser.resize(width, 844, dark=dark)
            browser.until_text(expected)
            wider = browser.run("document.documentElement.scrollWidth - innerWidth")
            assert wider <= 0, f"{path} is {wider} pixels too wide for {width}"


def test_every_tab_shows_the_health(address, browser):
    browser.open(f"{address}#/topology/shop/")
    for tab in "events", "letters", "logs", "stacks", "versions", "settings":
        browser.run(f"location.hash = '#/{tab}/shop/'")
        is_open = f"document.querySelector('.tabs [aria-current]')?.hash === '#/{tab}/shop/'"
        browser.until_true(f"{is_open} && !!document.querySelector('.title .verdict')")
    browser.until_text("topology.workers")
    assert "topology.exclusive" not in browser.text()


def test_the_tuples_of_a_component_are_shown(address: str, browser: Browser) -> None:
    browser.open(f"{address}#/topology/shop/prices")
    browser.until_true("!!document.querySelector('.tap button')")
    browser.run("document.querySelector('.tap input').value = 'page > 200'")
    browser.run("document.querySelector('.tap button').click()")
    browser.until_text("Latest ")


def test_tuples_are_shown_as_charts_which_say_that_they_are_a_sample(address: str, browser: Browser) -> None:
    browser.open(f"{address}#/topology/shop/orders")
    user = User(browser)
    browser.run(f"{user.element('button', 'Show live tuples')}.click()")  # the page moves, so a mouse may miss it
    browser.until_text("Only a sample")
    for shape, drawn in (("Lines", ".results .plot path[d*=L]"), ("Bars", ".results .bars i")):
        browser.run(f"{user.element('button', shape)}.click()")
        browser.until_true(f"!!document.querySelector('{drawn}')")


def test_a_key_is_looked_up_with_its_masks(address, browser, cluster):
    builder = StreamBuilder("cards", {"topology.tap.mask": ["card"]})
    payments = builder.source([{"customer": 17, "card": "4111-1111", "note": "<b>late</b>"}])
    payments.key_by("customer").reduce(max, name="last").to("end", len)
    running = cluster.submit(builder.create_topology())
    running.wait_drained(120)
    browser.open(f"{address}#/topology/cards/last")
    browser.until_true("!!document.querySelector('.lookup input')")
    for key, shown in ("18", "No attribute differs from its default for 18"), ("17", "<b>late</b>"):
        browser.run(f"document.querySelector('.lookup input').value = '{key}'")
        browser.run("document.querySelector('.lookup button').click()")
        browser.until_text(shown)
    assert "4111" not in browser.text()
    browser.open(address)
    running.kill(wait_s=0, drop_state=True)


def test_an_order_is_confirmed_and_then_carried_out(address: str, browser: Browser) -> None:
    browser.open(f"{address}#/topology/shop/")
    for order, status in (("Deactivate", "inactive"), ("Activate", "active")):
        button = f"[...document.querySelectorAll('.actions > button')].find((one) => one.innerText === '{order}')"
        browser.until_true(f"!!{button}")
        browser.run(f"{button}.click()")
        confirm(browser, f"rainband {order.lower()} shop")
        browser.until_true(f"document.querySelector('.status').innerText === '{status}'")
        browser.until_true("!document.querySelector('dialog')")


def test_one_number_is_previewed_and_then_rescales(address, browser, cluster, tmp_path):
    scaled_jobs.write_orders(tmp_path)
    builder = StreamBuilder("firsts")
    rows = builder.source(scaled_jobs.spout(tmp_path), name="rows").map(dict, name="parse")
    rows.key_by("user").first(name="first").write(FileSink(tmp_path / "out"), name="out")
    running = cluster.submit(builder.create_topology())
    running.wait_drained(120)
    browser.open(f"{address}#/topology/firsts/")
    user = User(browser)
    browser.run(f"{user.element('button', 'Rebalance')}.click()")
    enter_executors(user, "parse", 2)
    user.click(selector="dialog .sure")
    browser.until_text("Firsts cannot be rebalanced")
    forget_refusals(browser, 409)
    browser.run(f"{user.element('input[name=parallelism]')}.focus()")
    browser.type("2")
    confirm(browser, "rainband rebalance firsts -p 2", "first; out", "'first' needs the files in order")
    findings = []
    now = running.wait_until(lambda now: findings.extend(now.health.findings) or now.workers_running == 2, 120)
    assert {one.verdict for one in findings if one.kind == "missing_workers"} == {"healthy"}
    assert [now.components[name].tasks for name in ("rows", "first", "out")] == [1, 2, 2]
    browser.open(address)  # or the page would ask for a topology that is gone
    running.kill(wait_s=0)


def test_the_dialogs_do_what_they_say(address, browser, cluster, tmp_path):
    scaled_jobs.write_orders(tmp_path)
    running = cluster.submit(renamed_shop.topology(tmp_path, renamed_shop.Sold()))
    running.wait_drained(120)
    cents = running.state("count", "u1")["cents"]
    cluster.submit(renamed_shop.topology(tmp_path, renamed_shop.Units()), replace=True, drop_state=["*"])
    running.wait_drained(120)  # its sink writes the rows again, so a rollback with state leaves duplicates
    running.deactivate()
    user = User(browser)
    browser.open(f"{address}#/versions/renamed/1")
    user.trigger("In a terminal")
    browser.until_text("Use --drop-state count.units")
    user.trigger("Drop its state")
    browser.until_text("--to 1 --drop-state count.units --inactive")
    user.trigger("Roll back")
    browser.until_text("Rolled back to version 1")
    assert (running.summary().status, running.state("count", "u1")) == ("INACTIVE", {"cents": cents})

    running.rollback(1, with_state=True, active=True)
    user.trigger("Live")
    user.trigger("Accept tables")
    confirm(browser, "rainband activate renamed --accept-tables")
    running.wait_until(lambda now: now.status == "ACTIVE" and now.health.verdict == "healthy", 120)

    for executors in 3, 1:
        user.trigger("Rebalance")
        enter_executors(user, "audit", executors)
        browser.run(f"button = {user.element('dialog .sure')}; button.click(); button.click()")
        browser.until_true("!document.querySelector('dialog')")
        running.wait_until(lambda now: now.status == "ACTIVE", 120)
        assert Plan.decode(running.summary().plan).components["audit"].executors == executors
    assert len([url for url in browser.requests if url.endswith("/renamed/rebalance")]) == 2

    user.trigger("Kill")
    user.trigger(selector="dialog .sure")
    browser.until_text("Version 4 was killed")
    browser.until_true("!document.querySelector('.problem, .actions')")
    user.trigger("Settings")
    browser.until_true("!!document.querySelector('[href^=\"#/settings\"][aria-current]')")
    browser.until_text("Roll back to run it again")
    browser.open(f"{address}#/topology/100%/")
    browser.until_text("No topology is named '100%'")
    browser.open(f"{address}#/")
    browser.until_text("Nimbus keeps it until")
    forget_refusals(browser, 404)


def test_event_time_state_and_checkpoints_are_shown(address: str, browser: Browser, cluster: LocalCluster) -> None:
    running = cluster.submit(sales.topology(workers=1))
    running.wait_running(timeout_s=120)
    browser.open(f"{address}#/topology/sales/")
    for expected in ("sales is waiting for partition oslo", "Event time and state", "complete", "checkpointed"):
        browser.until_text(expected)
    browser.open(f"{address}#/topology/sales/revenue")
    browser.until_text("open windows")
    running.deactivate()


def test_the_lines_that_take_the_time_and_the_rows_that_take_longest_are_shown(address: str, browser: Browser) -> None:
    browser.open(f"{address}#/topology/shop/fraud-score")
    browser.until_true("!!document.querySelector('.profile button')")
    browser.run("document.querySelector('.profile button').click()")
    browser.until_text("time.sleep(self.call_s)")
    browser.open(f"{address}#/topology/shop/")
    browser.until_true("!!document.querySelector('.trace button')")
    # Rows that finish during a look are left out, and in a slow look all do. The button is disabled meanwhile.
    look = "document.querySelector('.trace button').click()"
    browser.until_true(f"document.body.innerText.includes('Waiting at') || {look}")


def test_the_log_level_is_changed_for_a_while(address: str, browser: Browser) -> None:
    browser.open(f"{address}#/logs/shop/")
    browser.until_text("Log level")
    browser.run("document.querySelector('.seek button').click()")
    confirm(browser, "rainband loglevel shop DEBUG --for 10m")
    browser.until_true("!document.querySelector('dialog')")


def test_rows_that_were_given_up_are_shown_and_replayed_on_a_phone(address, browser, cluster):
    cut_off = "[...document.querySelectorAll('main *')].some((one) => one.getBoundingClientRect().right > 391)"
    cluster.submit(mistaken.topology(30)).wait_until(lambda now: now.acked == 30, timeout_s=60)
    browser.resize(390, 844)
    browser.open(f"{address}#/topology/mistaken/")
    for expected in ("degraded", "parse has dead-lettered 3 rows", "would have kept them"):
        browser.until_text(expected)
    assert not browser.run(cut_off)
    browser.until_text("30 in, 27 out")
    running = cluster.submit(mistaken.topology(30, corrected=True), replace=True)
    running.wait_running(timeout_s=60)
    browser.until_text("deploy")
    browser.open(f"{address}#/letters/mistaken/")
    for expected in ("3\u00a0dead letters stored", "3\u00a0rows in parse: ValueError", "more examples"):
        browser.until_text(expected)
    assert not browser.run(cut_off)
    order = "document.querySelector('[name=order]')"
    browser.run(f"{order}.value = 'newest'; {order}.dispatchEvent(new Event('change'))")
    browser.until_true("!!document.querySelector('article > .letters')")
    for expected in ("19,99", "<b>oslo</b>"):
        browser.until_text(expected)
    assert not browser.run(cut_off)
    errors = "[...document.querySelectorAll('.letters dl')].map((one) => one.textContent)"
    newest_first = browser.run(errors)
    browser.run("order = document.querySelector('[name=order]'); order.value = 'oldest'")
    browser.run("order.dispatchEvent(new Event('change'))")
    browser.until_true(f"JSON.stringify({errors}.reverse()) === JSON.stringify({json.dumps(newest_first)})")
    browser.run("document.querySelector('.discard').click()")
    browser.until_text("Discard 3\u00a0dead letters")
    browser.run("document.querySelector('dialog button').click()")
    browser.until_true("!document.querySelector('dialog')")
    oldest, *others = running.dead_letters().letters
    browser.run("document.querySelector('.letters .identity button').click()")
    browser.until_text(f"--discard --id {oldest.id}")
    assert not browser.run(cut_off)
    confirm(browser)
    for expected in ("1\u00a0dead letter discarded", "2\u00a0dead letters stored"):
        browser.until_text(expected)
    assert list(running.dead_letters().letters) == others
    browser.run("document.querySelector('.replay').click()")
    confirm(browser, "rainband dead-letters mistaken --replay", "will be late for revenue")
    browser.until_text("dead letters replayed")
    running.wait_until(lambda now: now.components["parse"].acked == 2, timeout_s=60)


def test_the_graph_connects_the_neighbors_of_a_hidden_helper(address, browser):
    browser.open(address)
    browser.until_text("shop")
    drawn = browser.run("""import("./graph/steps.js").then(({ without }) => {
      const edge = (source, target, grouping) => ({ source, target, grouping, tuples: 5, tuples_per_s: 1, blocked: 0 });
      const edges = [edge("orders", "key_by", "shuffle"), edge("key_by", "count", "fields(key)")];
      const now = without({ components: { orders: {}, key_by: {}, count: {} }, edges }, ["key_by"]);
      return [Object.keys(now.components), now.edges.map((edge) => [edge.source, edge.target, edge.grouping])];
    })""")
    assert drawn == [["orders", "count"], [["orders", "count", "fields(key)"]]]


def test_the_graph_shows_streams_feedback_and_long_names(address, browser):
    browser.open(f"{address}#/cluster")
    browser.until_text("slots in use")
    for width, arrow in ((1200, "←"), (360, "↑")):
        labels, cut = browser.run(f"({DRAW_A_LOOP})({width})")
        assert labels == [f"outlinks: {arrow}\u00a0shuffle"]
        assert cut == []


def test_a_large_graph_fits_the_window_can_be_enlarged_and_has_the_edges_of_its_plan(address, browser):
    browser.resize(1366, 768)
    browser.open(f"{address}#/cluster")
    browser.until_text("slots in use")
    browser.run(DRAW_A_LARGE_GRAPH)
    browser.until_true("document.querySelectorAll('.node').length === 25")
    assert browser.run("document.querySelectorAll('.edge').length") == 24
    room = "document.querySelector('.room')"
    fits = f"{room}.scrollWidth <= {room}.clientWidth && {room}.scrollHeight <= {room}.clientHeight"
    assert browser.run(f"{fits} && {room}.clientHeight < innerHeight")
    browser.run("document.querySelector('[title=\"Zoom in\"]').click()")
    assert browser.run(f"!({fits}) && document.querySelectorAll('.ring').length === 25")
    browser.run("document.querySelector('.zoom [aria-pressed]').click()")
    assert browser.run(fits)


def test_errors_are_above_the_graph(address, browser):
    browser.open(f"{address}#/topology/shop/")
    browser.until_true("!!document.querySelector('.errors + .picture .node')")


def test_large_integers_and_the_names_of_columns_are_exact(address, browser):
    browser.open(f"{address}#/cluster")
    browser.until_text("slots in use")
    assert browser.run(SHOW_LARGE_IDS) == [
        ["id", ">a"],
        ["1234567890123456788", "[-9007199254740993,0.1234567890123456]"],
        ["1234567890123456789", "[1e+21]"],
    ]


def test_the_delay_of_a_sink_starts_at_its_window(address, browser):
    browser.open(address)
    browser.until_text("shop")
    starts = browser.run("""import("./words.js").then(({ delayStart }) => {
      const components = { orders: { kind: "spout" }, daily: { waits: true }, raw: {}, out: {} };
      const pairs = [["orders", "raw"], ["orders", "daily"], ["daily", "out"]];
      const edges = pairs.map(([source, target]) => ({ source, target }));
      return ["raw", "out"].map((sink) => delayStart({ components, edges }, sink));
    })""")
    assert starts == ["when the row is read", "when daily fires"]


def test_an_error_that_began_with_a_deploy_links_to_the_rollback(address, browser, cluster):
    browser.open(address)  # or the page would ask for a topology that is gone
    # An earlier test's version had the same error, which would still count as routine.
    cluster.submit(mistaken.topology(30, corrected=True), replace=True).kill(wait_s=0, drop_state=True)
    cluster.submit(mistaken.topology(30, corrected=True)).wait_until(lambda now: now.acked == 30, timeout_s=60)
    cluster.submit(mistaken.topology(60), replace=True, config={"app.endpoint": "<b>new"})
    browser.open(f"{address}#/topology/mistaken/")
    browser.until_text("began with the last deploy: ValueError")
    browser.until_text("with its state")
    browser.until_true("!!document.querySelector('.chart .mark.fault[title*=ValueError]')")
    browser.run("document.querySelector('.rollback').click()")
    browser.until_true("document.querySelector('dialog h2')?.innerText.startsWith('Roll back to version')")
    browser.until_true("!!document.querySelector('[name=withState]:checked:enabled')")  # the job has a window
    browser.run("document.querySelector('[name=withState]').click()")
    browser.until_text("State that carries over")
    browser.until_text('Setting app.endpoint changes from "<b>new" to none')
