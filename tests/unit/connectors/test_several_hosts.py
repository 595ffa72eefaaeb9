"""URLs that list the servers of a cluster."""

import pytest

from rainband import UsageError
from rainband.connectors.addresses import REDIS, Address, Server
from rainband.connectors.nats.connection import NATS


@pytest.mark.parametrize(
    ("system", "url"),
    [
        (NATS, "nats://app:s3,cret@a:1,[::1]:2,c"),
        (NATS, "nats://app:s3,cret@a:1, nats://[::1]:2, nats://c"),
        (NATS, "tls://app:s3,cret@a:1/,tls://app:s3,cret@[::1]:2/,tls://app:s3,cret@c/"),
        (NATS, ["nats://app:s3,cret@a:1", "nats://app:s3,cret@[::1]:2", "nats://app:s3,cret@c"]),
        (REDIS, "redis+sentinel://app:s3,cret@a:1,[::1]:2,c/shop/1?sentinel_password=s3,cret"),
    ],
)
def test_each_spelling_gives_the_same_hosts(system, url):
    address = Address("the test", system, url, "")
    server = Server(address, address.url)
    assert server.list_hosts(9) == [("a", 1), ("::1", 2), ("c", 9)]
    assert (server.parts.username, server.parts.password) == ("app", "s3,cret")
    assert "a" in address.place()["host"]
    assert "cret" not in f"{server.name} {address.place()}"


@pytest.mark.parametrize(
    ("system", "url"),
    [
        (NATS, "nats://a,tls://b"),
        (NATS, "nats://a,nats://app:s3cret@b"),
        (NATS, "nats://app:s3cret@a,nats://other:s3cret@b"),
        (NATS, "nats://a:1,b:99999"),
        (REDIS, "redis://a:1,b:2"),
    ],
)
def test_hosts_that_do_not_belong_together_are_refused(system, url):
    with pytest.raises(UsageError, match="URL") as caught:
        Address("the test", system, url, "")
    assert "s3cret" not in str(caught.value)
