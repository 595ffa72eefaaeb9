"""Each key of Storm's own defaults.yaml has a fate."""

import zipfile

from kit.storm import fetched
from rainband.core.config.sources import read_settings


def test_all_defaults_are_accepted(tmp_path):
    with zipfile.ZipFile(next(fetched().FLUX_JAR.parent.rglob("storm-client-*.jar"))) as jar:
        jar.extract("defaults.yaml", tmp_path)
    settings = read_settings(tmp_path / "defaults.yaml", {}, {})
    assert settings["nimbus.state"] == "zookeeper://localhost:2181/rainband-storm"
