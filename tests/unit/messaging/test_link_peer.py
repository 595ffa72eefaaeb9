"""Who lives at an address: the table, and what it promises whatever happens in whichever order."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rainband.messaging.links.peer import TRANSITIONS, PeerAtAddress, PeerEvent, PeerState


@pytest.mark.parametrize("state", PeerState)
@pytest.mark.parametrize("event", PeerEvent)
def test_an_event_is_in_the_table_or_changes_nothing(state: PeerState, event: PeerEvent) -> None:
    peer = PeerAtAddress()
    peer.state = state
    if event in TRANSITIONS[state]:
        peer.happens(event, 22)
        assert peer.state is TRANSITIONS[state][event]
    else:
        with pytest.raises(AssertionError, match=f"{event.name} cannot happen while the peer is {state.name}"):
            peer.happens(event, 22)
        assert (peer.state, peer.incarnation, peer.caller) == (state, 0, 0)


@given(st.lists(st.tuples(st.sampled_from(PeerEvent), st.integers(1, 5))))
def test_the_state_says_who_is_known(events: list[tuple[PeerEvent, int]]) -> None:
    peer = PeerAtAddress()
    for event, process in events:
        before = peer.incarnation
        if event in TRANSITIONS[peer.state]:
            peer.happens(event, process)
        assert bool(peer.incarnation) is (peer.state not in (PeerState.ABSENT, PeerState.CALLED))
        assert bool(peer.caller) is (peer.state in (PeerState.CALLED, PeerState.CHALLENGED))
        assert peer.incarnation in (0, before) or event is PeerEvent.ANSWERED


def test_a_caller_is_asked_before_it_is_believed() -> None:
    peer = PeerAtAddress()
    peer.happens(PeerEvent.CALLED, 22)
    assert peer.hello() == (22, True)
    peer.happens(PeerEvent.ANSWERED, 22)
    assert peer.hello() == (22, False)
    peer.happens(PeerEvent.CALLED, 33)
    assert (peer.incarnation, peer.hello()) == (22, (33, True))
    peer.happens(PeerEvent.CALLER_SILENT)
    assert (peer.incarnation, peer.hello()) == (22, (22, False))


def test_hellos_become_rare_and_end_when_nobody_is_wanted() -> None:
    peer = PeerAtAddress()
    peer.happens(PeerEvent.CALLED, 22)
    now = 0.0
    times: list[float] = []
    while not times or not peer.repeat_hello():
        peer.greeted(now)
        times.append(peer.hello_at - now)
        now = peer.hello_at
    assert times == pytest.approx([0.1, 0.2, 0.4, 0.8, 1.6])
