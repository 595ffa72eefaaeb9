"""Checkpoints save only the edits of long lists, and a restore gives the lists as they were at the snapshot."""

import pickle
import weakref
from random import Random

import pytest

from kit.placed import LONG
from kit.saved_tables import SavedTable
from rainband import Tuple
from rainband.runtime.checkpoints import file_chain
from rainband.runtime.checkpoints.edited_rows import rebuild_rows
from rainband.runtime.checkpoints.evolution.unloadable_values import rest_of
from rainband.runtime.checkpoints.file_chain import FileChain
from rainband.runtime.checkpoints.files import SalvagedRows
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.checkpoints.snapshot import rows_at_once
from rainband.state.backend.collections import ListTable
from rainband.state.backend.drafts import Draft, ListDrafts
from rainband.state.backend.tables import FOREVER, Call
from rainband.state.list_editor import ListEditor
from rainband.state.list_edits import AFTER_ALL, Edited


class Lists(SavedTable):
    def __init__(self, maxlen=None, ttl_s=FOREVER):
        super().__init__(ListTable("items", Call("bolt"), maxlen, ttl_s, shared=False))
        self.editor = ListEditor(self.table)

    def current(self):
        return {key: list(self.table.rows.get(key)) for key in self.table.rows.keys()}


def filled(count=5000, make_item="item {:20}".format, **options):
    """Past the first chains, which are short."""
    lists = Lists(**options)
    lists.chain.number = 1023
    with lists.of("ann") as items:
        items.extend(map(make_item, range(count)))
    lists.checkpoint()
    return lists


def new_item(dice):
    return dice.choice([dice.randrange(3), dice.random(), {"n": dice.random()}])


def edit_view(items, dice):
    position = dice.randrange(len(items)) if items else 0
    action = dice.randrange(13) if items else 0
    if action == 0:
        items.extend([new_item(dice) for _ in range(dice.choice([1, 5, 70]))])
    elif action <= 3:
        items.append(new_item(dice))
    elif action == 4:
        items[position] = new_item(dice)
    elif action == 5:
        items.insert(position, new_item(dice))
    elif action == 6:
        del items[: dice.choice([1, 2, 2, 40])]
    elif action == 7:
        items.pop(dice.choice([0, -1, position]))
    elif action == 8:
        items[:] = [*items[dice.randrange(3) :], new_item(dice)]
    elif action == 9 and dice.random() < 0.2:
        dice.choice([items.clear, items.reverse])()
    elif isinstance(items[position], dict):
        items[position]["n"] += 1


def edit_directly(editor, dice):
    length = len(editor.read())
    start = dice.choice([0, length, dice.randint(0, length), dice.randint(0, length), -2])
    end = start + dice.choice([0, 0, 1, 1, 3, -1]) if dice.random() < 0.97 else 1 << 40
    editor.replace(start, end, [dice.random() for _ in range(dice.choice([0, 1, 1, 2, 20]))])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(200 if LONG else 8))
def test_a_restore_gives_the_lists_of_the_snapshot(seed, monkeypatch):
    """Calls go on while files are written, and checkpoints are abandoned, fail, or are never confirmed."""
    dice, time = Random(seed), 0.0
    if seed % 2:
        monkeypatch.setattr(file_chain, "MIRRORED_BYTES", 200)
        monkeypatch.setattr(file_chain, "QUIET_SHARE", 1e9)
        monkeypatch.setattr(FileChain, "starts_over", lambda chain, is_new_chain: is_new_chain)
    lists = Lists(maxlen=128 if seed % 4 == 2 else None, ttl_s=12.0 if seed % 4 == 3 else FOREVER)

    def make_calls():
        nonlocal time
        for _ in range(dice.randrange(4)):
            time += dice.choice([1] * 30 + [25])
            lists.table.expire(time)
            with lists.of(dice.randrange(3), time) as items:
                uses_editor = seed % 4 < 2 and dice.random() < 0.5
                for _ in range(dice.randint(1, 3)):
                    edit_directly(lists.editor, dice) if uses_editor else edit_view(items, dice)
                if dice.random() < 0.1:
                    lists.call.rollback()

    for _ in range(150):
        make_calls()
        expected = lists.current()
        if lists.write_unreliably(dice, make_calls):
            assert lists.restored() == expected
            make_calls()
            if dice.random() < 0.8:
                lists.confirm()


@pytest.mark.parametrize(
    "change",
    [
        lambda items: items.append("new"),
        lambda items: items.insert(1, "new"),
        lambda items: items.__setitem__(7, "new"),
        lambda items: items.pop(),
        lambda items: items.pop(0),
        lambda items: items.__setitem__(slice(None), [*items[3:], "new"]),
    ],
)
def test_a_small_change_of_a_long_list_writes_few_bytes(change):
    lists = filled()
    for _ in range(3):
        with lists.of("ann") as items:
            change(items)
        assert lists.checkpoint() < 300
    assert lists.restored() == lists.current()


def new_order(number):
    return Tuple.of([number, {"paid": False}], ["id", "order"])


def with_orders(make_item=new_order):
    return filled(500, make_item)


def append_and_save(lists):
    with lists.of("ann") as items:
        items.append("new")
    return lists.checkpoint()


READS = {
    "index": lambda items: items[7],
    "several": lambda items: [items[at] for at in (90, 8, 7, 9, 9, 40)][2],
    "last": lambda items: items[-1],
    "slice": lambda items: items[5:9][2],
    "steps": lambda items: items[::7][1],
    "first": lambda items: next(iter(items)),
    "search": lambda items: next(tup for tup in items if tup["id"] == 7),
    "reversed": lambda items: next(tup for tup in reversed(items) if tup["id"] == 497),
}
WHOLE_READS = {"loop": lambda items: [*items][300], "copy": lambda items: items.copy()[300]}


@pytest.mark.parametrize("ending", ["appends", "drops", "rewrites", "only reads", "fails"])
@pytest.mark.parametrize("read", [*READS, *WHOLE_READS])
def test_a_change_inside_a_tuple_is_saved_with_its_list(read, ending):
    lists = with_orders()
    with lists.of("ann") as items:
        (READS | WHOLE_READS)[read](items)["order"]["paid"] = True
        if ending == "appends":
            items.append(new_order(500))
        elif ending == "drops":
            del items[:3]
        elif ending == "rewrites":
            items[:] = items[2:]
        elif ending == "fails":
            lists.call.rollback()
    lists.checkpoint()
    append_and_save(lists)
    assert repr(lists.restored()) == repr(lists.current())


@pytest.mark.parametrize(("wrap", "place"), [(lambda tup: (1.0, tup), 1), (lambda tup: {"tups": [tup]}, "tups")])
def test_a_change_inside_a_tuple_inside_an_item_is_saved(wrap, place):
    lists = with_orders(lambda number: wrap(new_order(number)))
    with lists.of("ann") as items:
        part = items[7][place]
        (part[0] if isinstance(part, list) else part)["order"]["paid"] = True
    append_and_save(lists)
    assert repr(lists.restored()).count("True") == 1


def test_a_change_inside_a_tuple_of_a_draft_is_saved():
    lists = with_orders()
    drafts = ListDrafts(lists.table, lambda: 0.0)
    with lists.of("ann"):
        draft = Draft({"items": drafts.take_original()})
    draft.read(drafts)[7]["order"]["paid"] = True
    next(iter(draft.read(drafts)))["order"]["paid"] = True
    with lists.of("ann"):
        drafts.commit(draft)
    append_and_save(lists)
    assert repr(lists.restored()).count("True") == 2


@pytest.mark.parametrize("read", sorted(READS.keys() - {"steps"}))
def test_only_the_tuples_that_were_read_are_saved_again(read):
    lists = with_orders()
    with lists.of("ann") as items:
        READS[read](items)
    assert append_and_save(lists) < 1000


def test_tuples_without_mutable_values_are_not_saved_again():
    lists = with_orders(lambda number: Tuple.of([number], ["id"]))
    with lists.of("ann") as items:
        assert sum(tup["id"] for tup in items) == 124_750
    assert append_and_save(lists) < 300


class Item:
    pass


def edited(key, number, first_edit, items):
    return 1, "items", [(key, (Edited, number, first_edit, [(AFTER_ALL, AFTER_ALL, items)]))]


@pytest.mark.parametrize("successor", [edited("ann", 2, 0, [0])[2][0], ("ann", [0]), ("ann",)])
def test_a_restore_frees_a_list_as_soon_as_it_is_replaced(successor):
    items = [Item()]
    old_item = weakref.ref(items[0])

    def records():
        yield edited("ann", 1, 0, [items.pop()])
        yield 1, "items", [successor]
        assert old_item() is None

    assert len(list(rebuild_rows(records(), allows_gaps=False))) >= 2


def test_keys_that_new_code_makes_equal_do_not_look_like_damage():
    records = [edited("same", 1, 0, ["a"]), edited("same", 2, 0, ["b"]), edited("same", 1, 1, ["c"])]
    assert [key for key, _ in list(rebuild_rows(records, allows_gaps=False))[-1][2]] == ["same"]


def test_edits_do_not_make_the_state_look_small():
    lists = filled(maxlen=5000)
    whole_bytes = lists.table.rows.estimated_bytes
    for _ in range(12):
        with lists.of("ann") as items:
            items.append("new")
        assert lists.checkpoint() < 300
    assert lists.table.rows.estimated_bytes == pytest.approx(whole_bytes, rel=0.1)
    assert rows_at_once(lists.table.rows) < 10


def test_an_expired_list_leaves_no_log():
    lists = filled(ttl_s=10.0)
    lists.table.expire(100.0)
    lists.checkpoint()
    assert (lists.table.edited_rows.logs, lists.restored()) == ({}, {})


def test_missing_edits_are_damage_unless_their_file_was_skipped():
    lists = filled()
    for item in ("second", "third"):
        with lists.of("ann") as items:
            items.append(item)
        lists.checkpoint()
    first, _, last = lists.chain.files
    assert lists.records(skipped=[first])[-1][2] == [("ann", ["second", "third"])]
    with pytest.raises(DamagedFile):
        lists.records(names=[first, last])


class Fragile:
    loads = True

    def __reduce__(self):
        return load_fragile, ()


def load_fragile():
    if not Fragile.loads:
        raise pickle.UnpicklingError("not any more")
    return Fragile()


def test_only_the_items_that_cannot_be_loaded_are_left_out(monkeypatch):
    lists = filled(50)
    for position, item in [(3, Fragile()), (9, "new"), (20, Fragile())]:
        with lists.of("ann") as items:
            items.insert(position, item)
        lists.checkpoint()
    monkeypatch.setattr(Fragile, "loads", False)
    rows = lists.records()[-1][2]
    assert isinstance(rows, SalvagedRows)
    others = [item for item in lists.current()["ann"] if isinstance(item, str)]
    assert rest_of(rows[0], "ListState", rows.error_in) == ("ann", others)
