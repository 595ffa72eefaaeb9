"""The client for the copy port of a supervisor."""

from __future__ import annotations

from rainband.errors import ClusterUnavailable, NotAllowed
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.calls import TIMEOUT_S, RpcClient
from rainband.records.copies import CopyFiles, CopyRequest, Partner, ReadFile, StoreOverflow
from rainband.records.requests import Response

TRANSFER_S = 60.0  # for the largest file over a slow link
SLOWEST_BYTES_PER_S = 200_000
PORT_FIX = "Check that it is running, and that supervisor.copy.port is open between the hosts"


class CopyClient:
    """A connection to the supervisor `partner`."""

    def __init__(self, partner: Partner, keys: Keys) -> None:
        self.partner = partner
        self._client = RpcClient(partner.address, keys=keys)

    def call(self, request: CopyRequest) -> Response:
        """Raises ClusterUnavailable if no answer arrives, and otherwise the error that the supervisor reports."""
        who = f"{self.partner.supervisor} at {self.partner.address}"
        try:
            return self._client.call(request, choose_timeout_s(request))
        except ClusterUnavailable:
            raise ClusterUnavailable(f"{who} is not responding", PORT_FIX) from None
        except NotAllowed:
            raise ClusterUnavailable(f"{who} does not accept this cluster key", PORT_FIX) from None

    def close(self) -> None:
        self._client.close()


def choose_timeout_s(request: CopyRequest) -> float:
    if isinstance(request, ReadFile | StoreOverflow):
        return TRANSFER_S
    if isinstance(request, CopyFiles):
        size = sum(map(len, request.files.values()))
        return min(TIMEOUT_S + size / SLOWEST_BYTES_PER_S, TRANSFER_S)
    return TIMEOUT_S
