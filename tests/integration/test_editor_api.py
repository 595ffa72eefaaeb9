"""The routes of the editor: who may use them, which files they touch, and the process of previews."""

from __future__ import annotations

import json
from contextlib import contextmanager
from pathlib import Path

import pytest

from kit.editing import Served
from rainband import LocalCluster
from rainband.core.config.settings import Config
from rainband.ui.access import Role
from rainband.ui.editor.routes import Editor
from rainband.ui.server import PageServer

CALL = "CREATE FUNCTION f AS '{}.f' LANGUAGE PYTHON;\nCREATE VIEW one AS SELECT 1 AS n;\nSELECT f(n) FROM one"
MARKS = "open(__file__ + '.ran', 'w').close()\ndef f(n: int) -> int:\n    return n\n"
BODIES = {
    "list": {},
    "open": {"name": "flow"},
    "save": {"name": "flow", "text": "SELECT 1"},
    "start": {"name": "trending-tags"},
    "edit": {"text": "", "edit": {"do": "add", "kind": "python"}},
    "preview": {"text": CALL.format("marks")},
    "deploy": {"name": "flow", "text": CALL.format("marks")},
    "running": {"name": "flow"},
}


@contextmanager
def serving(cluster, home, editor=None):
    config = Config({"ui.port": 0, "ui.tokens.file": str(home / "tokens")})
    with PageServer(cluster, config, home, editor and editor.extension()) as server:
        yield server


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    (home / "flows").mkdir()
    with LocalCluster() as cluster, Editor(home / "flows", ["--nimbus=127.0.0.1:1"]) as editor:
        with serving(cluster, home, editor) as server:
            yield editor, server, Served(server.address, server.tokens.create("ann", Role.DEPLOY))


@pytest.fixture
def served(world):
    return world[2]


@pytest.fixture
def folder(world) -> Path:
    for file in world[0].folder.path.iterdir():
        file.unlink()
    return world[0].folder.path


def test_the_routes_exist_only_with_an_editor(tmp_path):
    with LocalCluster() as cluster, serving(cluster, tmp_path) as server:
        served = Served(server.address, server.tokens.create("ann", Role.DEPLOY))
        assert {served.post(f"/api/flows/{route}", body)[0] for route, body in BODIES.items()} == {404}


def test_without_the_token_or_from_another_site_nothing_runs_and_nothing_is_written(world, served, folder):
    editor, server, _ = world
    assert {one.path.rpartition("/")[2] for one in editor.extension().endpoints} == set(BODIES)
    (folder / "marks.py").write_text(MARKS)
    tokens = ["", "wrong", *[server.tokens.create(role.value, role) for role in (Role.READ, Role.OPERATE)]]
    strangers = [{"authorization": f"Bearer {token}"} for token in tokens]
    strangers += [{"origin": "http://other.example"}, {"sec-fetch-site": "cross-site"}]
    for route, body in BODIES.items():
        statuses = [served.post(f"/api/flows/{route}", body, **headers)[0] for headers in strangers]
        assert statuses == [401, 401, 403, 403, 403, 403]
        assert served.post(f"/api/flows/{route}", body, **{"content-type": "text/plain"})[0] == 400
    assert [file.name for file in folder.iterdir()] == ["marks.py"]
    assert served.post("/api/flows/preview", BODIES["preview"])[0] == 200
    assert (folder / "marks.py.ran").exists()


def test_files_outside_the_folder_are_out_of_reach_also_through_links(served, folder, tmp_path):
    for name, text in {"theirs.sql": "SELECT 'private'", "marks.py": MARKS}.items():
        (tmp_path / name).write_text(text)
        (folder / name).symlink_to(tmp_path / name)
    (folder / "new.sql").symlink_to(tmp_path / "new.sql")
    (folder / "package").symlink_to(tmp_path)
    for name in ("../x", str(tmp_path / "theirs"), "package/theirs", "..", "x\0", "", "theirs", "new"):
        for route in ("open", "save", "deploy"):
            body = {"name": name} | ({} if route == "open" else {"text": "SELECT 1", "overwrite": True})
            assert served.post(f"/api/flows/{route}", body)[0] == (403 if name in ("theirs", "new") else 400)
    for module in ("marks", "package.marks"):
        assert (
            served.post("/api/flows/save", {"name": module, "text": "", "is_module": True, "overwrite": True})[0] == 403
        )
        assert served.post("/api/flows/preview", {"text": CALL.format(module)})[0] == 403
        assert served.post("/api/flows/deploy", {"name": "flow", "text": CALL.format(module)})[0] == 403
    assert served.post("/api/flows/list", {})[1]["flows"] == []
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {
        "theirs.sql": "SELECT 'private'",
        "marks.py": MARKS,
    }


def test_a_file_that_has_changed_is_not_overwritten_unasked_and_the_deploy_is_audited(world, served, folder):
    order = {"name": "mine", "text": "SELECT 'private'"}
    version = served.post("/api/flows/save", {**order, "text": "SELECT 1"})[1]["version"]
    (folder / "mine.sql").write_text("SELECT 2")
    for route, more in [("save", {"version": version}), ("save", {}), ("deploy", {"replace": True})]:
        status, problem = served.post(f"/api/flows/{route}", order | more)
        assert (status, problem["code"], (folder / "mine.sql").read_text()) == (409, "file_changed", "SELECT 2")
    log = world[1].audit.path.read_text()
    entry = json.loads(log.splitlines()[-1])
    assert (entry["caller"], entry["path"], entry["order"]["name"]) == ("ann", "/api/flows/deploy", "mine")
    assert "private" not in log
    assert served.post("/api/flows/save", {**order, "overwrite": True})[0] == 200


def test_a_flow_that_is_refused_is_not_saved(served, folder):
    status, problem = served.post("/api/flows/deploy", {"name": "wrong", "text": "SELECT nope"})
    assert (status, problem["code"]) == (400, "query_refused")
    assert problem["message"].startswith("wrong.sql, line 1, column 8")
    assert list(folder.iterdir()) == []


def test_a_python_step_gets_its_module_and_follows_its_changes(served, folder):
    edit = {"do": "add", "kind": "python", "after": "one", "columns": [{"path": "word", "family": "text"}]}
    drawn = served.post(
        "/api/flows/edit", {"name": "my-flow", "text": "CREATE VIEW one AS SELECT 'Rain' AS word", "edit": edit}
    )[1]
    module = folder / f"{drawn['steps'][-1]['module']}.py"
    for result in ("RAIN", "rain"):
        steps = served.post("/api/flows/preview", {"text": drawn["text"], "keep_samples": True})[1]["steps"]
        assert steps["python"]["rows"] == [["Rain", result]]
        module.write_text(module.read_text().replace("upper", "lower") + "print('noise')\n")


@pytest.mark.parametrize(
    ("body", "limit", "value", "says"),
    [
        ("while True: pass", "time_s", 3, "took more than 3 s"),
        ("kept = b'x' * (300 << 20); __import__('time').sleep(60)", "memory_bytes", 400 << 20, "more than 400 MB"),
        ("__import__('os')._exit(7)", "time_s", 60, "exited with code 7"),
    ],
)
def test_a_function_that_runs_away_ends_only_the_process_of_previews(
    body, limit, value, says, world, folder, monkeypatch
):
    monkeypatch.setattr(world[0].process, limit, value)
    (folder / "unruly.py").write_text(f"def f(n: int) -> int:\n    {body}\n")
    steps = world[2].post("/api/flows/preview", {"text": CALL.format("unruly")})[1]["steps"]
    assert says in steps["result"]["error"]["message"]
    assert (steps["one"]["rows"], steps["result"]["error"]["line"]) == ([[1]], 3)
