import gc
import subprocess
from uuid import uuid4

import pytest
from paho.mqtt.exception import MQTTException
from paho.mqtt.properties import PacketTypes, Properties
from servers import free_port
from servers.brokers import MESSAGE_BYTES_MAX, Mosquitto
from servers.daemon import program

from kit.connectors import check_failing, check_query, one_more, piped, reading, serving, survive, until
from kit.failover import RoundTripProbe, check_failover
from kit.items import EVENTS, check_items
from kit.logins import SECRET, Login, SinkProbe, SpoutProbe, check_login
from kit.notes import Note, notes
from kit.reading import keeping, kept
from kit.relay import Relay
from kit.sinks import FAULTS_S, writing
from rainband import LocalCluster
from rainband.connectors import freshness
from rainband.formats import Json, Raw
from rainband.sinks import MqttSink
from rainband.sources import MqttSpout
from rainband.testing import check_sink, check_source


@pytest.fixture(scope="module")
def server():
    yield from serving(Mosquitto)


class Topic:
    """With a session of its name."""

    def __init__(self, server, name, **how):
        self.server, self.name = server, name
        self.spout = MqttSpout(name, url=server.url, of=Note, client_id=name, **how)
        self.taken = []
        self.marks = 0
        with reading(self.spout):
            pass

    def send(self, rows, **how):
        with writing(MqttSink(self.name, url=self.server.url, **how)) as write:
            assert not write("id text", rows)

    def rows(self):
        self.marks += 1
        with reading(self.spout) as session:
            self.send([mark := (self.marks, "mark")])
            until(lambda: self.taken.extend(session.read()) or mark in self.taken)
            session.reader.commit(session.reader.position)
        return [row for row in self.taken if row[1] != "mark"]


def test_conformance_over_tls(server):
    first = Topic(server, "first")
    first.send([*notes(0, 30), ("x", "bad")])
    how, secrets = {"secret": "mqtt", "tls": {"ca": server.cert}}, {"mqtt": server.tls_url}
    spout = MqttSpout("first", client_id="first", of=Note, **how)
    check_source(spout, notes(0, 30), bad=1, secrets=secrets, add_row=one_more(first.send))
    topic, large = Topic(server, "second"), "x" * MESSAGE_BYTES_MAX
    check_sink(
        MqttSink("second", **how), topic.rows, exactly_once=False, refused=large, secrets=secrets, faults_s=FAULTS_S
    )


def test_nothing_is_lost_although_worker_and_server_die(server, cluster):
    topic = Topic(server, "in")
    topology = piped("mqtt", topic.spout, MqttSink("out", url=server.url))
    survive(cluster, server, topology, topic.send, Topic(server, "out").rows)


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_only_what_is_committed_is_acknowledged(server, version):
    topic = Topic(server, version, version=version)
    topic.send(notes(0, 3), version=version)
    with reading(topic.spout) as session:
        session.take(3)
        session.reader.commit(1)
    assert topic.rows() == notes(1, 3)


def test_many_are_in_flight_and_their_acknowledgements_outlast_a_close(server):
    topic = Topic(server, "many", in_flight=300)
    topic.send(notes(0, 400))
    with reading(topic.spout) as session:
        assert session.take(300) == notes(0, 300)
        session.reader.commit(300)
    assert topic.rows() == notes(300, 400)


def test_topics_from_fields_and_retained_messages(server):
    with writing(MqttSink("{text}/state", url=server.url, retain=True)) as write:
        assert write("id text", enumerate(["hall", "a/b", "#", None, "$SYS", "a\0"])).keys() == {1, 2, 3, 4, 5}
        assert "Not authorized" in write("id text", [(6, "closed")])[6]
    spout = MqttSpout("+/state", url=server.url, outputs=["id"], metadata=["topic", "retain"], client_id="rooms")
    with reading(spout) as session:
        assert session.take(1) == [(0, "hall/state", True)]
        session.reader.commit(1)
    with reading(spout) as session:
        Topic(server, "attic/state").send(notes(7, 8))
        assert session.take(1) == [(7, "attic/state", False)]


def test_filters_of_an_earlier_deploy_are_skipped(server):
    Topic(server, "old").send(notes(0, 1))
    with reading(MqttSpout("new", url=server.url, of=Note, client_id="old")) as session:
        assert (session.take(1), session.count("unwanted_messages")) == ([None], 1)


def test_filters_that_overlap_each_other_and_an_earlier_one_double_nothing(server):
    before, other = Topic(server, "lap/a"), Topic(server, "lap/b")
    before.send(notes(0, 2))
    with reading(MqttSpout(["lap/#", "lap/+"], url=server.url, of=Note, client_id="lap/a")) as session:
        other.send(notes(2, 4))
        before.send(notes(4, 7))
        assert list(filter(None, session.take(2 + 2 * 2 + 3 * 3))) == notes(0, 7)


@pytest.mark.parametrize(("format", "row", "skipped"), [(Raw(), (b"",), 0), (Json(), None, 1)])
def test_an_empty_message_is_a_row_if_its_format_has_such(server, format, row, skipped):
    spout = MqttSpout("bell", url=server.url, outputs=["value"], format=format, client_id=f"bell{skipped}")
    with reading(spout) as session, writing(MqttSink("bell", url=server.url, format=Raw())) as write:
        write("value", [[b""]])
        assert (session.take(1), session.count("tombstones")) == ([row], skipped)


def test_a_message_above_a_limit_that_the_broker_does_not_announce(server):
    topic = Topic(server, "limit")
    with writing(MqttSink("limit", url=server.url)) as write:
        assert "too large" in write("id text", [(7, "x" * (MESSAGE_BYTES_MAX // 2)), *notes(0, 2)])[7]
    assert topic.rows() == notes(0, 2)


@pytest.mark.parametrize("odd", [{"UserProperty": [("file", "\ufeffnotes")]}, {"PayloadFormatIndicator": 2}])
def test_a_property_that_paho_refuses_blocks_nothing(server, odd):
    topic, properties = Topic(server, *odd), Properties(PacketTypes.PUBLISH)
    vars(properties).update(odd, ContentType="json", MessageExpiryInterval=600, CorrelationData=b"\x0b")
    with reading(topic.spout) as session:
        session.reader.mqtt.client.publish(topic.name, b'{"id": 1, "text": "a"}', 1, properties=properties)
        assert session.take(1) == [(1, "a")]
    with pytest.raises(MQTTException):  # for the user's own clients
        Properties(PacketTypes.PUBLISH).unpack(properties.pack())


@pytest.mark.parametrize("how", [{}, {"version": "3.1.1"}, {"client_id": "named"}])
def test_a_message_at_which_the_broker_hangs_up_is_one_dead_letter(server, how):
    rows = [(number, "a/" * 249 + "a" if number == 30 else "deep") for number in range(60)]
    topic = Topic(server, "deep")
    with writing(MqttSink("{text}", url=server.url, **how)) as write:
        refused = write("id text", rows)
    assert (list(refused), "disconnects" in refused[30]) == ([30], True)
    assert list(dict.fromkeys(topic.rows())) == rows[:30] + rows[31:]


def test_a_broker_that_hangs_up_at_every_message_is_down(server):
    with writing(MqttSink("a/" * 249 + "a", url=server.url)) as write:
        with pytest.raises(ConnectionError, match="disconnects on every message"):
            write("id text", notes(0, 100))


@pytest.mark.parametrize(
    "filters", [("$share/g/{}/#", "{}/alarm"), ("$share/g/{}/alarm", "{}/#"), ("{}/alarm", "$share/g/{}/alarm")]
)
def test_a_shared_filter_takes_nothing_from_one_of_the_spout_alone(server, filters):
    name = uuid4().hex
    filters = [each.format(name) for each in filters]
    both = MqttSpout(filters, url=server.url, of=Note, client_id=name)
    other = MqttSpout([each for each in filters if "$" in each], url=server.url, of=Note, client_id=name + "2")
    with reading(both) as session, reading(other), writing(MqttSink(f"{name}/alarm", url=server.url)) as write:
        write("id text", notes(0, 10))
        assert list(filter(None, session.take(10 + 5))) == notes(0, 10)


def test_a_lost_session_is_reported(server):
    with reading(MqttSpout("lost", url=server.url, of=Note), position=5) as session:
        assert "has lost the session rainband-reading-rows" in str(session.errors[0])


@pytest.mark.parametrize("is_renamed", [False, True])
def test_a_session_that_is_lost_between_two_runs_is_reported(server, tmp_path, is_renamed):
    name = uuid4().hex

    def run(client_id, number):
        spout = MqttSpout(name, url=server.url, of=Note, client_id=client_id)
        with writing(MqttSink(name, url=server.url, retain=True)) as write:
            write("id text", notes(number, number + 1))
        with LocalCluster(state=tmp_path / "state") as cluster:
            running = cluster.submit(keeping(spout, holds_at_gaps=True))
            until(lambda: notes(number, number + 1)[0] in kept(running), running.errors)
            running.wait_until(lambda now: now.acked, 60)
            return str(running.errors())

    assert "lost the session" not in run(name, 0)
    with writing(MqttSink("other", url=server.url, client_id=name)) as write:  # a clean start ends the session
        write("id text", notes(0, 1))
    assert ("lost the session" in run(name + "-new" * is_renamed, 1)) is not is_renamed


def test_mistakes(server):
    check_failing(
        (MqttSpout("a", url=f"mqtt://127.0.0.1:{free_port()}", of=Note), "Connection refused"),
        (MqttSpout("a", url=server.url.replace("ret", ""), of=Note), "Not authorized"),
        (MqttSpout("a", url=server.tls_url, of=Note), "certificate verify failed"),
        (MqttSpout("a", url=server.tls_url.replace("mqtts", "mqtt"), of=Note), "whether it uses TLS"),
    )
    gc.collect()  # warns of sockets that were left open
    with writing(MqttSink("closed/a", url=server.url)) as write, pytest.raises(ConnectionError, match="Not authorized"):
        write("id text", notes(0, 1))


def test_in_sql(server):
    Topic(server, "a").send(notes(0, 3), retain=True)
    out, rest = Topic(server, "b"), f"(id INT, text TEXT) WITH (connector = 'mqtt', url = '{server.url}')"
    script = f"CREATE TABLE a {rest}; CREATE TABLE b {rest}; INSERT INTO b FROM a"
    check_query(script, lambda: out.rows() == notes(2, 3))


def test_login_contract(server):
    def set_password(password):
        argv = [program("mosquitto_passwd", "mosquitto"), "-b", "passwords", "app", password]
        subprocess.run(argv, cwd=server.directory, check=True, capture_output=True)
        server.kill()
        server.start()

    with (server.directory / "rights").open("a") as rights:
        rights.write("user app\ntopic #\n")
    incoming, outgoing = Topic(server, "login-in"), Topic(server, "login-out")
    spout = MqttSpout("login-in", secret=SECRET, of=Note, client_id="login-in")
    check_login(
        Login(lambda password: f"mqtt://app:{password}@127.0.0.1:{server.port}", set_password, cut=lambda: None),
        SpoutProbe(spout, incoming.send, exactly_once=False),
        SinkProbe(MqttSink("login-out", secret=SECRET), outgoing.rows, exactly_once=False),
    )


def test_a_stale_packet_limit_is_asked_for_again_before_a_row_is_rejected(server, monkeypatch):
    sink, rows = MqttSink("large", url=server.url), [(1, "x" * 1000)]
    with writing(sink) as write:
        assert not write("id text", rows)
        sink.sender.bytes_max = 500  # Mosquitto cannot raise its limit without a restart, but other brokers can
        monkeypatch.setattr(freshness, "FRESH_S", 3600)
        assert "packets over 500" in write("id text", rows)[1]
        monkeypatch.setattr(freshness, "FRESH_S", 0)
        assert not write("id text", rows)


def test_failover_contract(server, monkeypatch):
    for name in "TIMEOUT_S", "KEEP_ALIVE_S":
        monkeypatch.setattr(f"rainband.connectors.mqtt.connection.{name}", 3)
    Topic(server, "moving")
    with Relay(server.port) as relay:
        url = relay.reroute(server.url)
        spout = MqttSpout("moving", url=url, of=Note, client_id="moving")
        check_failover(relay, RoundTripProbe(MqttSink("moving", url=url), spout, exactly_once=False))


@pytest.mark.parametrize("has_state", [True, False])
def test_items_survive_a_kill(server, shared_cluster, tmp_path, has_state):
    topic = Topic(server, f"items-{has_state}", format=EVENTS)
    with writing(MqttSink(topic.name, url=server.url, format=Raw())) as write:
        check_items(shared_cluster, tmp_path, topic.spout, lambda body: write("value", [(body,)]), has_state)
