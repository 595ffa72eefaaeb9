"""What a submit says about a topology that has no right result."""

from rainband import InvalidTopology, Topology


def refusals_of(topology):
    """Return the problems for which a submit would refuse the topology."""
    try:
        topology._check_results()
    except InvalidTopology as error:
        return list(error.problems)
    return []


def skip_refusals(monkeypatch):
    """Let topologies start that a submit would refuse, as running jobs do after an upgrade."""
    monkeypatch.setattr(Topology, "_check_results", lambda topology: None)
