import ssl

import pytest

from rainband import LocalCluster


@pytest.fixture(scope="module")
def small_ca_bundle(tmp_path_factory):
    """Trust one public CA. PyMySQL and httpx parse the whole bundle for each client, which takes about 70 ms."""
    certifi = pytest.importorskip("certifi")
    bundle = tmp_path_factory.mktemp("trust") / "ca.pem"
    authorities = ssl.create_default_context(cafile=certifi.where()).get_ca_certs(binary_form=True)
    bundle.write_text(ssl.DER_cert_to_PEM_cert(authorities[0]))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", str(bundle))
        yield


@pytest.fixture
def cluster():
    """Its workers are processes, so that their connections die with them."""
    with LocalCluster(processes=True, supervisors=1, slots=1) as made:
        yield made


@pytest.fixture(scope="module")
def shared_cluster():
    """Like `cluster`, for tests that kill their topologies."""
    with LocalCluster(processes=True, supervisors=1, slots=1) as made:
        yield made
