"""Fetches state files from the supervisors that have them, for a worker that restores its state or repairs a file."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from rainband.errors import ClusterUnavailable, RainbandError, StoreError
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.copy_client import CopyClient
from rainband.records.copies import Addressee, Partner, ReadFile
from rainband.records.requests import GetCluster, Piece, Request, Response
from rainband.records.statistics import ClusterSummary
from rainband.runtime.checkpoints.pieces import DamagedFile
from rainband.runtime.host.copy_store import find_copy, read_copy


class OtherHosts:
    """The connections of a worker in `home`, on the host `supervisor`. Nimbus says where the others are."""

    def __init__(
        self, home: Path, supervisor: str, keys: Path | None, call_nimbus: Callable[[Request], Response]
    ) -> None:
        self._home = home
        self._supervisor = supervisor
        self._keys = keys
        self._call_nimbus = call_nimbus
        self._cluster: ClusterSummary | None = None
        self._clients: dict[str, CopyClient] = {}

    def fetch(self, supervisor: str, owner: str, name: str) -> bytes:
        """Return the file `name` of `owner` from a supervisor. For its errors, see `Fetch` in `copied_files.py`."""
        if supervisor == self._supervisor:
            if (path := find_copy(self._home.parents[1], self._home.name, name)) is None:
                raise StoreError(f"{supervisor} has lost its copy")
            return read_copy(path)
        cluster = self._find_cluster()
        request = ReadFile(Addressee(cluster.cluster_id, supervisor), (self._home.name, owner), name)
        answer = self._connect(supervisor, cluster).call(request)
        assert isinstance(answer, Piece)
        return answer.data

    def fetch_own_copy(self, path: str) -> bytes:
        """Return the copy of a state file of this host.

        Raises DamagedFile if no living host has one, and StoreError if Nimbus or such a host does not answer.
        """
        name = Path(path).name
        failure: StoreError = DamagedFile(f"the state file {name} has no copy")
        try:
            for host in self._find_cluster().supervisors:
                if host.supervisor != self._supervisor and host.alive and host.copy_port:
                    try:
                        return self.fetch(host.supervisor, self._supervisor, name)
                    except ClusterUnavailable as error:
                        failure = StoreError(error.message, error.fix)
                    except RainbandError:  # it is not the partner
                        continue
        except RainbandError as error:
            failure = StoreError(error.message, error.fix)
        finally:
            self.close()
        raise failure

    def close(self) -> None:
        """Forget the addresses too. The next `fetch` connects again."""
        for client in self._clients.values():
            client.close()
        self._clients.clear()
        self._cluster = None

    def _find_cluster(self) -> ClusterSummary:
        if self._cluster is None:
            cluster = self._call_nimbus(GetCluster())
            assert isinstance(cluster, ClusterSummary)
            self._cluster = cluster
        return self._cluster

    def _connect(self, supervisor: str, cluster: ClusterSummary) -> CopyClient:
        if supervisor not in self._clients:
            holder = next((host for host in cluster.supervisors if host.supervisor == supervisor), None)
            if holder is None or not holder.alive or not holder.copy_port:
                raise StoreError(f"{supervisor} is down")
            assert self._keys is not None
            partner = Partner(supervisor, f"{holder.host}:{holder.copy_port}")
            self._clients[supervisor] = CopyClient(partner, Keys.load(self._keys))
        return self._clients[supervisor]
