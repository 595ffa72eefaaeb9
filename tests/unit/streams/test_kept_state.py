"""--keep-state waives the listed doubts about a step, and nothing else does."""

import pytest

from kit.edits.runs import dry_run
from rainband import Refused, drive_topology
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

FIELDS = ["item", "user", "cents", "units"]
SALE = ["tea", "ann", 1, 100]


def lower(sale):
    return sale["item"].lower()


def stripped(sale):
    return sale["item"].strip().lower()


def build(key=lower, name="total", field="cents"):
    builder = StreamBuilder("shop")
    sales = builder.source(IterableSpout([], outputs=FIELDS), name="sales")
    sales.key_by(key).sum(field, name=name).write(PrintSink(), name="out")
    return builder.create_topology()


@pytest.fixture
def job():
    with drive_topology(build()) as driver:
        driver.send("sales", SALE)
        yield driver


def sell(job):
    job.send("sales", SALE)
    return job.written()[-1]["value"]


def test_it_keeps_the_state_once_and_is_then_needless(job):
    with pytest.raises(Refused, match=r"key function.*--keep-state total"):
        job.deploy(build(stripped))
    (notice,) = dry_run(job, build(stripped), keep_state=["total"]).notices
    assert notice.startswith("--keep-state accepts that the key function of 'total' has changed")
    job.deploy(build(stripped), keep_state=["total"])
    assert dry_run(job, build(stripped), keep_state=["total"]).refused
    with pytest.raises(Refused, match="needless"):
        job.deploy(build(stripped), keep_state=["total"])
    assert sell(job) == 2


def test_a_rename_to_itself_waives_nothing(job, caplog):
    with pytest.raises(Refused, match="key function"):
        job.deploy(build(stripped), rename_state={"total": "total"})
    assert "--rename-state total=total is ignored" in caplog.text


def test_a_rename_waives_nothing_and_a_rollback_reverses_both_options(job):
    edited, renamed = build(stripped, "revenue"), {"total": "revenue"}
    (refusal,) = dry_run(job, edited, rename_state=renamed).refusals
    assert (refusal.component, refusal.rename_to) == ("total", "total")
    with pytest.raises(Refused, match=r"key function.*--keep-state total"):
        job.deploy(edited, rename_state=renamed)
    job.deploy(edited, rename_state=renamed, keep_state=["total"])
    assert sell(job) == 2
    job.rollback()
    assert sell(job) == 3


def test_a_rename_alone_needs_no_keeping(job):
    with pytest.raises(Refused, match="needless"):
        job.deploy(build(name="revenue"), rename_state={"total": "revenue"}, keep_state=["total"])
    job.deploy(build(name="revenue"), rename_state={"total": "revenue"})
    assert sell(job) == 2


@pytest.mark.parametrize("name", ["total", "revenue"])
def test_another_summed_field_is_never_waived(job, name):
    renamed = {} if name == "total" else {"total": name}
    for kept in [], ["total"]:
        with pytest.raises(Refused, match="made from units") as refusal:
            job.deploy(build(name=name, field="units"), rename_state=renamed, keep_state=kept)
        assert "--keep-state" not in refusal.value.fix


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"keep_state": ["totl"]}, "Did you mean 'total'"),
        ({"keep_state": ["total"], "drop_state": ["total"]}, "is dropped, so it cannot be kept"),
    ],
)
def test_a_misplaced_option_is_refused(job, options, message):
    with pytest.raises(Refused, match=message):
        job.deploy(build(stripped), **options)
