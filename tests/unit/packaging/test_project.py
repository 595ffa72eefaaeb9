import gc
import sys

from rainband.messaging.keys import Keys
from rainband.packaging.project import import_folders, project_files
from rainband.topology.secrets import Secrets


def test_modules_may_be_imported_during_a_submit(tmp_path, monkeypatch):
    """A garbage collection lets other threads run, even inside `list(sys.modules.items())`."""

    def import_one(phase, info):
        modules[f"late{len(modules)}"] = None

    modules = sys.modules | {f"early{number}": None for number in range(3000)}
    monkeypatch.syspath_prepend(tmp_path / "src")
    monkeypatch.setattr(sys, "modules", modules)
    thresholds = gc.get_threshold()
    gc.set_threshold(500)
    gc.callbacks.append(import_one)
    try:
        assert import_folders(tmp_path, ["src/shop.py"]) == ["src"]
    finally:
        gc.callbacks.remove(import_one)
        gc.set_threshold(*thresholds)
        monkeypatch.undo()


def test_keys_and_secrets_are_not_uploaded(tmp_path):
    for name in "job.py", "secrets/api-token", "keys/zookeeper.auth", "tls/cluster.key":
        (tmp_path / name).parent.mkdir(0o700, exist_ok=True)
        (tmp_path / name).touch(0o600)
    Keys.generate().save(tmp_path / "keys" / "cluster.key")
    (tmp_path / "keys" / ".rainbandignore").write_text("!*")
    assert Secrets.here(tmp_path / "secrets").find("api-token") == ""
    assert [name for name, _ in project_files(tmp_path)] == ["job.py", "tls/cluster.key"]


def test_a_project_that_is_its_own_secrets_directory_keeps_its_code(tmp_path):
    (tmp_path / "job.py").touch()
    Secrets.here(tmp_path)
    assert [name for name, _ in project_files(tmp_path)] == ["job.py"]
