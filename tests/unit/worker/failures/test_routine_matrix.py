"""Each kind of bolt and spout meets each routine failure, with and without state. Calls count as well as results."""

import pytest

from kit import routine
from kit.routine import Service, chain, run

ROWS = 70
BOLTS = {
    "plain": [routine.Plain],
    "batch": [routine.Batch],
    "async": [routine.Async],
    "blocking": [routine.Blocking],
    "behind-batch": [routine.BatchStep, routine.Plain],
}
STATELESS_BOLTS = BOLTS | {"manual": [routine.Manual]}
STATEFUL_BOLTS = BOLTS | {"keyed": [routine.Keyed]}
TROUBLES = {"bad": {"bad": [5, 69]}, "flaky": {"flaky": 0.05}, "outage": {"outage": (0, 8)}, "slow": {"slow": [40]}}

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("trouble", TROUBLES),
    pytest.mark.parametrize("spout", [routine.Reliable, routine.OwnFail]),
]


def run_cell(spout, kinds, trouble):
    bolts = [kind() for kind in kinds]
    if trouble == "slow":  # only an async call can take virtual time
        bolts.insert(-1, routine.Delay())
    service = run(Service(ROWS, **TROUBLES[trouble]), chain(spout, bolts))
    assert service.outage_calls <= 10 * ROWS
    return service


@pytest.mark.parametrize("bolt", STATELESS_BOLTS)
def test_without_state(bolt, spout, trouble):
    service = run_cell(spout(), STATELESS_BOLTS[bolt], trouble)
    service.check_exact()
    tries = 3 if bolt == "behind-batch" else 1
    assert service.calls <= (tries + 0.2) * ROWS
    if spout is routine.Reliable:
        assert service.dead_letters == len(service.bad)
        assert service.saw_outage == (trouble == "outage")


@pytest.mark.parametrize("bolt", STATEFUL_BOLTS)
def test_with_state(bolt, spout, trouble):
    service = run_cell(spout(max_retries=0), [routine.Count, *STATEFUL_BOLTS[bolt]], trouble)
    assert service.written == set(range(ROWS)) - service.bad
    assert service.dead_letters == len(service.bad)
    assert service.calls <= 1.2 * ROWS
    if (bolt, trouble) == ("behind-batch", "bad"):  # the whole batch gets `fail`, as `submit` warns
        assert service.bad < service.given_up
    else:
        service.check_exact()
