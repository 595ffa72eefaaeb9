"""What a submit says about a topology that has no right result."""

from rainband import InvalidTopology


def refusals_of(topology):
    """Return the problems for which a submit would refuse the topology."""
    try:
        topology._check_results()
    except InvalidTopology as error:
        return list(error.problems)
    return []
