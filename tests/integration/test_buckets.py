"""Files in an object store, with moto for S3."""

import gzip
import json

import fsspec
import pytest
from moto.server import ThreadedMotoServer

from kit.sinks import SLOW_FAULTS_S, write_values
from rainband import UsageError
from rainband.errors import StoreError
from rainband.nimbus.store.remote_bundles import RemoteBundles
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.runtime.checkpoints.storage import RemoteStateFiles
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.testing import check_sink, check_source


@pytest.fixture(scope="module")
def s3():
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    options = {"endpoint_url": "http://{}:{}".format(*server.get_host_and_port()), "key": "key", "secret": "secret"}
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        patch.setitem(fsspec.config.conf, "s3", options)
        files = fsspec.filesystem("s3", use_listings_cache=False)
        files.mkdir("results")
        yield files
    server.stop()


@pytest.mark.parametrize(("protocol", "roll_s"), [("s3", None), ("s3", 60), ("memory", 60)])
def test_file_sink_conforms(s3, protocol, roll_s):
    files, url = s3 if protocol == "s3" else fsspec.filesystem(protocol), f"{protocol}://results/{roll_s}"

    def read():
        paths = files.glob(f"{url}/*/*.jsonl")
        return [json.loads(line).values() for path in paths for line in files.cat_file(path).splitlines()]

    check_sink(FileSink(url, partition_by=["text"], roll_s=roll_s), read, faults_s=SLOW_FAULTS_S)


def test_a_mistyped_bucket_is_an_error(s3):
    with pytest.raises(UsageError, match=r"s3://typo/trips.*bucket does not exist"):
        write_values(FileSink("s3://typo/trips"), [[1]])
    with pytest.raises(StoreError, match="bucket does not exist"):
        RemoteBundles("s3://typo/bundles").put("0" * 64, b"")
    state = RemoteStateFiles("s3://typo/state", "shop-1")
    with pytest.raises(FileNotFoundError, match="bucket does not exist"):
        state._put(f"{state.root}1", b"")
    assert not s3.exists("typo")


def test_file_spout_conforms(s3):
    s3.pipe("results/in/1.csv.gz", gzip.compress(b"n\n1\n2\n3\n"))
    s3.pipe("results/in/deep/2.jsonl", b'{"n": "4"}\n{"n": "5"}')
    s3.pipe("results/in/.staged/3.csv", b"n\n6\n")
    check_source(FileSpout("s3://results/in"), [[n] for n in "12345"])
    check_source(FileSpout("s3://results/in/*/*.jsonl", follow=True), [["4"], ["5"]])
    with pytest.raises(UsageError, match="no file matches"):
        FileSpout("s3://resutls/in/*.csv")


def test_scheduled_savepoints_are_stored_in_a_bucket(s3, tmp_path):
    folder, file = SavepointFolder("s3://results/savepoints", "shop"), tmp_path / "file"
    assert folder.times() == []
    for at in (1000.5, 2000.5):
        file.write_text(str(at))
        folder.put(file, at)
    folder.delete(1000.5)
    assert [folder.get(at, tmp_path / "spare").read_text() for at in folder.times()] == ["2000.5"]
    with pytest.raises(StoreError, match="s3://typo/shop"):
        SavepointFolder("s3://typo", "shop").put(file, 1.0)
    assert not s3.exists("typo")
