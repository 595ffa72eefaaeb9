"""The tests that S3, Azure Blob Storage and Google Cloud Storage must all pass, behind a proxy that fails.

Versions follow https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-requests.html, `BlobProperties` in
azure-storage-blob, and https://cloud.google.com/python/docs/reference/storage/1.40.0/generation_metageneration.
"""

import gzip
import json
import os
import signal
import time
from contextlib import closing
from pathlib import Path
from random import Random
from uuid import uuid4

import fsspec
import psutil
import pytest
from servers.daemon import PASSWORD
from servers.emulators import AZURE_KEY, Azurite, CloudStorageMock
from servers.minio import BUCKET, USER, Minio

from kit.chaos import Arena, wait
from kit.connectors import reading
from kit.flaky_proxy import FlakyProxy
from kit.items import EVENTS, message
from kit.needs import started
from kit.reading import read
from rainband.cli.main import run
from rainband.connectors.files.source import downloads
from rainband.connectors.files.source.listing import RemoteFiles
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.sources import FileSpout
from rainband.sources.contract import Impasse
from rainband.supervisor import processes

JOB = Path(__file__).parents[1] / "integration/project/bucket_job.py"
SEED = int(os.environ.get("RAINBAND_SEED", "1"))
SERVERS = {"s3": Minio, "abfs": Azurite, "gs": CloudStorageMock}
# With these and explicit credentials, no driver looks for a metadata service or a cloud's control plane.
NO_CLOUD = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "NO_GCE_CHECK": "true",
    "GCSFS_EXPERIMENTAL_ZB_HNS_SUPPORT": "false",
    "GCSFS_NO_TELEMETRY": "1",
}


def build_options(scheme, endpoint):
    account = f"DefaultEndpointsProtocol=http;AccountName=rainband;AccountKey={AZURE_KEY}"
    return {
        "s3": {"endpoint_url": endpoint, "key": USER, "secret": PASSWORD},
        "abfs": {"connection_string": f"{account};BlobEndpoint={endpoint}/rainband;"},
        "gs": {"endpoint_url": endpoint, "token": "anon", "project": "trial"},
    }[scheme]


def serve_bucket(scheme):
    """Yield a server with a bucket. Jobs reach it through its `proxy`, and its `files` reach it directly."""
    with (
        closing(started(SERVERS[scheme])) as server,
        closing(FlakyProxy(server.port)) as proxy,
        pytest.MonkeyPatch.context() as patch,
    ):
        server.start()
        for name, value in (NO_CLOUD | {"HOME": str(server.directory)}).items():
            patch.setenv(name, value)
        options = build_options(scheme, proxy.url)
        (folder := server.directory / ".config/fsspec").mkdir(parents=True)
        (folder / "conf.json").write_text(json.dumps({scheme: options}))
        patch.setitem(fsspec.config.conf, scheme, options)
        server.scheme = scheme
        server.proxy = proxy
        direct = build_options(scheme, f"http://127.0.0.1:{server.port}")
        server.files = fsspec.filesystem(scheme, use_listings_cache=False, **direct)
        if scheme != "s3":
            server.files.mkdir(BUCKET)
        wait(lambda: server.files.exists(BUCKET), 60)
        yield server


def build_cluster(folder):
    variables = ["env", *[f"{name}={value}" for name, value in NO_CLOUD.items()]]
    prefix = dict.fromkeys(["nimbus", "supervisor-1"], variables)
    return Arena(folder, slots=1, settings={"supervisor.worker.env": list(NO_CLOUD)}, prefix=prefix)


def encode_rows(numbers):
    return b"".join([b'{"n": %d}\n' % number for number in numbers])


class Traffic:
    """The input of the job, and what it has written."""

    def __init__(self, files, url):
        self.files = files
        self.url = url
        self.sent = 0
        self.lines_by_file = {}

    def upload(self, count):
        for _ in range(count):
            folder = "flat" if self.sent % 2 else f"days/{self.sent % 3}"
            data = encode_rows(range(self.sent, self.sent + 5))
            if self.sent % 7 < 3:
                self.files.pipe_file(f"{self.url}/{folder}/{self.sent}.jsonl.gz", gzip.compress(data))
            else:
                self.files.pipe_file(f"{self.url}/{folder}/{self.sent}.jsonl", data)
            self.sent += 5
            time.sleep(0.1)

    def read_column(self, name):
        for path in set(self.files.glob(f"{self.url}/out/[!._]*.json*")) - self.lines_by_file.keys():
            self.lines_by_file[path] = self.files.cat_file(path).splitlines()
        return sorted(json.loads(line)[name] for lines in self.lines_by_file.values() for line in lines)

    def check(self, arena):
        def has_all_rows():
            time.sleep(0.5)
            return len(set(self.read_column("n"))) == self.sent

        wait(has_all_rows, 180, lambda: arena.worker_logs()[-3000:])
        assert self.read_column("n") == self.read_column("rank") == list(range(self.sent))


class BucketContract:
    """A test module gives the fixture `store`, from `serve_bucket`."""

    @pytest.fixture
    def url(self, store):
        store.proxy.reset()
        return f"{store.scheme}://{BUCKET}/{uuid4().hex}"

    @pytest.mark.timeout(600)
    def test_each_row_arrives_once_through_refusals_a_kill_and_a_restore(self, store, url, tmp_path):
        traffic = Traffic(store.files, url)
        backup = str(tmp_path / "cluster.backup")
        with build_cluster(tmp_path / "first") as arena:
            assert run(["submit", "--nimbus", arena.address, f"{JOB}:numbering", "--", url]) == 0
            store.proxy.fail_at_random(SEED, share=0.05)
            traffic.upload(40)
            traffic.check(arena)
            traffic.upload(40)
            (worker,) = processes.found_workers(arena.topologies("supervisor-1"))
            for pid in worker.identity.pid, *map(arena.pid, arena.names):
                assert psutil.Process(pid).environ().items() >= NO_CLOUD.items()
            os.kill(worker.identity.pid, signal.SIGKILL)
            traffic.upload(20)
            traffic.check(arena)
            assert store.proxy.refused
            store.proxy.reset()
            wait(SavepointFolder(f"{url}/savepoints", "numbering").of_all_lineages, 120)
            assert run(["backup", "--nimbus", arena.address, backup]) == 0
        traffic.upload(4)
        with build_cluster(tmp_path / "second") as arena:
            assert run(["restore", "--nimbus", arena.address, backup]) == 0
            traffic.check(arena)

    def test_a_savepoint_is_stored_fetched_and_deleted(self, url, tmp_path):
        folder = SavepointFolder(url, "shop", "a")
        (tmp_path / "original").write_text("state")
        folder.put(tmp_path / "original", 60.0)
        assert folder.times() == [60.0]
        assert folder.get(60.0, tmp_path / "copy").read_text() == "state"
        folder.delete(60.0)
        assert folder.times() == []

    def test_no_task_opens_a_file_by_the_listing_of_another(self, store, url):
        first, second = RemoteFiles([url], {}), RemoteFiles([url], {})
        store.files.pipe_file(f"{url}/a.txt", b"a")
        store.files.pipe_file(f"{url}/b.txt", b"b")
        entry, _ = first.matching()
        store.files.rm_file(entry.path)
        second.matching()
        store.files.pipe_file(entry.path, b"a")
        with first.open(entry) as file:
            assert file.read() == b"a"

    @pytest.mark.parametrize("ending", ["", "/*/*.txt", "/d*/*.txt", "/**/*.txt", "/day/a.txt"])
    def test_a_refused_listing_is_no_empty_folder(self, store, url, ending):
        store.files.pipe_file(f"{url}/day/a.txt", b"a")
        files = RemoteFiles([url + ending], {})
        assert len(files.matching()) == 1
        store.proxy.refuse = lambda request: 403
        with pytest.raises(OSError, match=f"cannot list {BUCKET}/"):
            files.matching()

    def test_a_finished_object_is_not_requested_again(self, store, url):
        store.files.pipe_file(f"{url}/a.jsonl", encode_rows([1]))
        spout = FileSpout(url, outputs=["n"], follow=True)
        with reading(spout) as first:
            assert [*first.read(), *first.read()] == [(1,)]
        (name,) = first.source.partitions()
        store.proxy.reset()
        source = spout.make_source()
        source.start(first.source.context)
        source.resume({name: first.reader.position})
        assert source.partitions() == [name]
        assert not source.open(name, first.reader.position).read(10)
        assert not [request for request in store.proxy.requests if "a.jsonl" in request]

    @pytest.mark.parametrize(("name", "encode"), [("a.json", bytes), ("a.json.gz", gzip.compress)])
    def test_reading_resumes_inside_a_document(self, store, url, name, encode):
        store.files.pipe_file(f"{url}/{name}", encode(message(range(5)).encode()))
        spout = FileSpout(url, format=EVENTS)
        with reading(spout) as first:
            rows = first.read(2)
        with reading(spout, first.reader.position) as second:
            assert rows + second.take(3) == [(number, "a") for number in range(5)]

    @pytest.mark.parametrize("name", ["a.jsonl", "a.jsonl.gz"])
    def test_an_object_with_content_encoding_is_read_in_blocks(self, store, url, name, monkeypatch):
        monkeypatch.setattr(downloads, "BLOCK_BYTES", 4096)
        numbers = Random(1).sample(range(2**60), 5000)
        options = {
            "s3": {"ContentEncoding": "gzip"},
            "abfs": {"content_settings": {"content_encoding": "gzip"}},
            "gs": {"fixed_key_metadata": {"content_encoding": "gzip"}},
        }
        store.files.pipe_file(f"{url}/{name}", gzip.compress(encode_rows(numbers)), **options[store.scheme])
        # The mock of Cloud Storage leaves this header out.
        store.proxy.add_headers = lambda request: {"content-encoding": "gzip"} if "alt=media" in request else {}
        assert read(FileSpout(url)) == ([(number,) for number in numbers], [])

    def test_all_ranges_are_of_one_version(self, store, url, monkeypatch):
        monkeypatch.setattr(downloads, "BLOCK_BYTES", 4096)
        store.files.pipe_file(f"{url}/a.txt", b"a" * 20_000)
        generation = store.files.info(f"{url}/a.txt").get("generation")
        files = RemoteFiles([url], {})
        with files.open(*files.matching()) as file:
            assert file.read(1) == b"a"
            store.files.pipe_file(f"{url}/a.txt", b"b" * 20_000)
            # The mock of Cloud Storage ignores the generation.
            store.proxy.refuse = lambda request: 404 if f"generation={generation}" in request else 0
            with pytest.raises(OSError, match=r"was replaced|no longer exists"):
                file.read()

    @pytest.mark.parametrize("is_appended", [True, False])
    def test_a_new_version_is_continued_only_if_it_has_all_that_was_read(self, store, url, is_appended):
        numbers = list(range(10_000, 40_000))
        store.files.pipe_file(f"{url}/a.jsonl", encode_rows(numbers))
        spout = FileSpout(url, outputs=["n"])
        with reading(spout) as first:
            first.take(10_000)
        if not is_appended:
            numbers[5000] += 1  # far from the head and from the position
        store.files.pipe_file(f"{url}/a.jsonl", encode_rows([*numbers, 0]))
        with reading(spout, first.reader.position) as second:
            if is_appended:
                assert second.take(20_001) == [(number,) for number in [*numbers[10_000:], 0]]
            else:
                with pytest.raises(Impasse, match="written anew"):
                    second.read()

    def test_state_does_not_add_up_two_versions(self, store, url):
        store.files.pipe_file(f"{url}/a.jsonl", encode_rows(range(100)))
        spout = FileSpout(url, outputs=["n"])
        with reading(spout) as first:
            first.take(10)
        store.files.pipe_file(f"{url}/a.jsonl", encode_rows(range(100, 200)))
        with reading(spout, first.reader.position) as second, pytest.raises(Impasse, match="written anew"):
            second.read()
