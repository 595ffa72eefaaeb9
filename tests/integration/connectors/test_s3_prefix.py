"""A login that may use only one prefix of a bucket, as teams usually get."""

import json
from contextlib import closing

import pytest
from servers.minio import Minio

from kit.connectors import until
from kit.needs import started
from rainband.connectors.files.source.listing import RemoteFiles
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder, run_stream

boto3 = pytest.importorskip("boto3")
fsspec = pytest.importorskip("fsspec")

LIST = {"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::trial"}
STATEMENTS = [
    {"Effect": "Allow", **LIST, "Condition": {"StringLike": {"s3:prefix": "team/*"}}},
    {
        "Effect": "Allow",
        "Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"],
        "Resource": "arn:aws:s3:::trial/team/*",
    },
]


@pytest.fixture(scope="module")
def logins():
    """The file system of the administrator, and the settings of the team."""
    with closing(started(Minio)) as server, pytest.MonkeyPatch.context() as patch:
        server.start()
        for name, value in server.client_environment().items():
            patch.setenv(name, value)
        options = server.options
        admin = fsspec.filesystem("s3", **options)
        until(lambda: admin.exists(server.url))
        keys = {"aws_access_key_id": options["key"], "aws_secret_access_key": options["secret"]}
        with closing(boto3.client("sts", endpoint_url=options["endpoint_url"], region_name="us-east-1", **keys)) as sts:
            policy = json.dumps({"Version": "2012-10-17", "Statement": STATEMENTS})
            role = sts.assume_role(RoleArn="arn:minio:iam:::role/team", RoleSessionName="team", Policy=policy)
        login = role["Credentials"]
        yield (
            admin,
            options | {"key": login["AccessKeyId"], "secret": login["SecretAccessKey"], "token": login["SessionToken"]},
        )


@pytest.mark.parametrize("ending", ["", "/", "/*.txt", "/a*", "/**/*.txt", "/a.txt"])
def test_files_and_their_deletion_are_seen(logins, ending):
    admin, settings = logins
    admin.pipe_file("trial/team/a.txt", b"tea")
    files = RemoteFiles([f"s3://trial/team{ending}"], settings)
    assert list(files.by_path()) == ["trial/team/a.txt"]
    assert not files.is_deleted("trial/team/a.txt", files.patterns[0])
    admin.rm_file("trial/team/a.txt")  # the folder disappears with it
    assert files.by_path() == {}
    assert files.is_deleted("trial/team/a.txt", files.patterns[0])


def test_a_forbidden_prefix_or_a_missing_bucket_deletes_nothing(logins):
    admin, settings = logins
    admin.pipe_file("trial/other/a.txt", b"tea")
    forbidden = RemoteFiles(["s3://trial/other"], settings)
    with pytest.raises(PermissionError):
        forbidden.by_path()
    with pytest.raises(PermissionError):
        forbidden.is_deleted("trial/other/a.txt", "trial/other")
    with pytest.raises(OSError, match="is missing"):
        RemoteFiles(["s3://gone/team"], admin.storage_options).is_deleted("gone/team/a.txt", "gone/team")


def test_a_sink_writes_the_prefix_and_a_spout_reads_it(logins, monkeypatch):
    admin, settings = logins
    monkeypatch.setitem(fsspec.config.conf, "s3", settings)
    builder = StreamBuilder("write")
    builder.source([{"item": "tea"}]).write(FileSink("s3://trial/team"))
    builder.run()
    spout = FileSpout("s3://trial/team", outputs=["item"])
    assert [row["item"] for row in run_stream(StreamBuilder("read").source(spout))] == ["tea"]
    admin.rm("trial/team", recursive=True)
