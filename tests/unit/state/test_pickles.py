"""Stored values mean the same to code whose classes have changed, and one that cannot be loaded spoils no other."""

import pickle
import sys
import types
from datetime import UTC, datetime

import pytest

from rainband.runtime.checkpoints.files import encode_record, read_chain
from rainband.runtime.checkpoints.pieces import END, MORE, DamagedFile
from rainband.state.copying.values import copied, problem_of, same
from rainband.state.fingerprints import StoredClasses, changed_classes
from rainband.state.pickles import ClassChanged, dumps

IMPORTS = "import attrs, msgspec, pydantic, typing\nfrom dataclasses import *\nfrom enum import *\n"
KINDS = {
    "@dataclass\nclass Cart:": "field(default_factory=tuple)",
    "@dataclass(frozen=True, slots=True)\nclass Cart:": "()",
    "class Cart(msgspec.Struct, frozen=True):": "msgspec.field(default_factory=tuple)",
    "class Cart(msgspec.Struct, kw_only=True):": "()",
    "class Cart(typing.NamedTuple):": "()",
    "@attrs.frozen(cache_hash=True)\nclass Cart:": "attrs.Factory(tuple)",
    "@attrs.define(slots=False)\nclass Cart:": "()",
    "class Cart(pydantic.BaseModel):": "pydantic.Field(default_factory=tuple)",
    "@pydantic.dataclasses.dataclass\nclass Cart:": "()",
}


@pytest.fixture
def deploy(monkeypatch):
    def deploy(source):
        module = types.ModuleType("models")
        monkeypatch.setitem(sys.modules, "models", module)
        exec(IMPORTS + source, vars(module))
        return module

    return deploy


@pytest.mark.parametrize("kind", KINDS)
def test_fields_may_be_added_removed_and_reordered(deploy, kind):
    stored = dumps(deploy(f"{kind} cents: int; items: int; note: str").Cart(cents=500, items=2, note="x"))
    new = deploy(f"{kind} items: int; cents: int")
    cart = pickle.loads(stored)
    assert (cart, hasattr(cart, "note")) == (new.Cart(cents=500, items=2), False)
    new = deploy(f"{kind} note: str; items: int; cents: int; coupons: tuple = {KINDS[kind]}")
    assert pickle.loads(stored) == new.Cart(cents=500, items=2, note="x", coupons=())
    deploy(f"{kind} items: int; cents: int; coupons: tuple = {KINDS[kind]}")
    with pytest.raises(ClassChanged, match="Cart has lost note, and gained coupons"):
        pickle.loads(stored)
    deploy(f"{kind} cents: int; owner: str")
    with pytest.raises(ClassChanged, match="owner"):
        pickle.loads(stored)


@pytest.mark.parametrize("base", ["Enum", "IntEnum", "Flag", "IntFlag", "StrEnum", "str, Enum"])
def test_members_are_found_by_name(deploy, base):
    stored = dumps({deploy(f"class Status({base}): OPEN = auto(); PAID = auto()").Status.PAID: 1})
    new = deploy(f"class Status({base}): OPEN = auto(); GONE = auto(); PAID = auto()")
    assert next(iter(pickle.loads(stored))) is new.Status.PAID
    deploy(f"class Status({base}): OPEN = auto(); GONE = auto()")
    with pytest.raises(ClassChanged, match="Status no longer has the member PAID"):
        pickle.loads(stored)


def test_a_class_that_pickles_itself_keeps_its_way(deploy):
    models = deploy("@dataclass\nclass Cart:\n cents: int\n def __setstate__(self, state): self.cents = -1")
    assert pickle.loads(dumps(models.Cart(5))).cents == -1


@pytest.mark.parametrize("kind", [kind for kind in KINDS if "Struct" not in kind and "NamedTuple" not in kind])
def test_a_new_setstate_gets_what_plain_pickle_would_give_it(deploy, kind):
    kind = kind.replace("cache_hash=True", "")
    cart = deploy(f"{kind} user: str; euros: int").Cart(user="ann", euros=5)
    stored, plain = dumps(cart), pickle.dumps(cart)
    new = deploy(f"got = []\n{kind}\n user: str; cents: int = 0\ndef convert(self, state): got.append(state)")
    new.Cart.__setstate__ = new.convert
    pickle.loads(stored), pickle.loads(plain)
    assert new.got[0] == new.got[1]


def test_a_setstate_that_cannot_convert_an_old_value_is_a_change_of_the_class(deploy):
    stored = dumps(deploy("@dataclass\nclass Cart: euros: int").Cart(5))
    deploy("@dataclass\nclass Cart:\n cents: int\n def __setstate__(self, state): self.cents = state['cents']")
    with pytest.raises(ClassChanged, match=r"Cart.__setstate__ raises KeyError\('cents'\)"):
        pickle.loads(stored)
    stored = dumps(deploy("class Cart(msgspec.Struct): euros: int").Cart(5))
    deploy("class Cart(msgspec.Struct):\n cents: int = 0\n def __setstate__(self, state): pass")
    with pytest.raises(ClassChanged, match="no Struct or named tuple is loaded by __setstate__"):
        pickle.loads(stored)


CONVERTS = """
CENTS = 100
def in_cents(euros): return CENTS * euros
@dataclass
class Cart:
 cents: int
 def __setstate__(self, state): self.cents = state.get("cents") or in_cents(state["euros"]) + self.TIP
 def show(self): return "a"
 TIP = 0
"""


@pytest.mark.parametrize(
    ("old", "new", "is_changed"),
    [
        ('"a"', '"b"', False),
        ("@dataclass", "# A comment moves the lines.\n@dataclass", False),
        ("cents: int", "cents: int; note: str = ''", True),
        ("@dataclass", "@dataclass(frozen=True)", True),
        (" or ", " and ", True),
        ("CENTS * euros", "CENTS + euros", True),
        ("100", "10", True),
        ("TIP = 0", "TIP = 1", True),
        ("class Cart", "class Basket", True),
    ],
)
def test_a_fingerprint_changes_with_all_that_loads_a_value(deploy, old, new, is_changed):
    classes = StoredClasses()
    dumps([deploy(CONVERTS).Cart(1), datetime(2024, 1, 1)], classes.reducers)
    stored = classes.by_name()
    assert list(stored) == ["models:Cart"]
    deploy(CONVERTS.replace(old, new))
    assert bool(list(changed_classes(stored))) == is_changed


def test_values_may_refer_to_themselves(deploy):
    node = deploy("@dataclass\nclass Node: parent: object = None").Node()
    node.parent = node
    root = {"children": [], "node": node}
    root["children"] += [{"parent": root}, {"parent": root}]
    assert problem_of(root) == ""
    for copy in copied(root), pickle.loads(dumps(root)):
        assert copy["children"][1]["parent"] is copy is not root
        assert copy["node"].parent is copy["node"]
    assert same(copied(root), root)


def test_arrays_and_frames_can_be_state():
    numpy, pandas = pytest.importorskip("numpy"), pytest.importorskip("pandas")
    frame = pandas.DataFrame({"n": [1, 2], "at": [datetime(2024, 1, 1, tzinfo=UTC), None]})
    value = [numpy.arange(3.0), numpy.float32(2), frame, pandas.NA, pandas.Timestamp(1)]
    assert problem_of(value) == ""
    assert repr(pickle.loads(dumps(value))) == repr(value)
    changed = copied(value)
    changed[2].loc[0, "n"] = 7
    assert not same(changed, value)


class Declined(Exception):
    def __init__(self, card, status):
        super().__init__(f"{card}: {status}")


def test_a_value_that_would_not_load_is_refused():
    assert "not unpickled" in problem_of([Declined("card", 402)])


def test_only_the_rows_with_a_bad_value_are_spoilt(deploy):
    old = deploy("class Gone(dict): pass\n@dataclass\nclass Cart: cents: int")
    cart = old.Cart(1)
    values = [1, {"error": Declined("card", 402)}, old.Gone(a=1), [cart], cart, datetime(2024, 1, 1)]
    data = encode_record((7, "kept", list("abcdef"), values, [])) + END
    deploy("@dataclass\nclass Cart: cents: int; owner: str")
    ((_, _, rows),) = read_chain(["file"], {"file": data}.get)
    errors = [type(rows.error_in(row)) for row in rows]
    assert errors == [type(None), TypeError, ClassChanged, ClassChanged, ClassChanged, type(None)]
    assert rows[5] == ("f", datetime(2024, 1, 1))


def test_a_file_may_be_split_anywhere_but_lack_nothing():
    records = [(7, "count", [("a", 1)]), (7, "<clock>", [5.0])]
    data = b"".join(map(encode_record, records))
    for at in range(1, len(data)):
        files = {"old": encode_record((7, "<clock>", [4.0])) + END, "a": data[:at] + MORE, "b": data[at:] + END}
        assert list(read_chain(files, files.get)) == records
        files["a"] = data[:at]
        with pytest.raises(DamagedFile):
            list(read_chain(files, files.get))
