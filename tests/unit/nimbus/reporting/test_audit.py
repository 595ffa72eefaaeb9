"""Which requests get an entry in the audit log of Nimbus."""

import json

from rainband.core.clock import VirtualClock
from rainband.nimbus.reporting.audit import OrderLog
from rainband.records.drains import Drain
from rainband.records.questions import AskTuples, GetAnswers
from rainband.records.record import Sender
from rainband.records.requests import Done, Failure, GetCluster, Kill, Submit, TakeSavepoint


def test_each_order_gets_one_entry_without_users_data(tmp_path):
    log, anna = OrderLog(tmp_path / "audit.log", VirtualClock()), Sender("anna", "laptop")
    for _ in range(2):
        log.add(Submit("shop", b"", {"app.password": "hush"}, token="a", by=anna), Done("shop-1"))
        log.add(TakeSavepoint("shop", "b", by=anna), Done())
        log.add(GetAnswers("shop", AskTuples("c", "pay", 'card == "hush"'), by=anna), Done())
        log.add(Drain("host-1", "look", by=anna), Done())
        log.add(GetCluster(), Done())
    log.add(Kill("shop", by=anna), Failure("not_leader", "another one leads"))
    log.add(Kill("shoe", by=Sender("page", "board", "ben")), Failure("topology_not_found", "no shoe"))
    log.add(Drain("host-1"), Done())
    text = (tmp_path / "audit.log").read_text()
    assert [[json.loads(line)[key] for key in ("caller", "order", "name", "answer")] for line in text.splitlines()] == [
        ["anna", "submit", "shop", "accepted"],
        ["anna", "savepoint", "shop", "accepted"],
        ["anna", "tap", "shop", "accepted"],
        ["ben", "kill", "shoe", "topology_not_found"],
        ["", "drain", "host-1", "accepted"],
    ]
    assert "hush" not in text
