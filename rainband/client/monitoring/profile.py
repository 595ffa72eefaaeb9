"""Joins the profiles of all workers. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from rainband.records.questions import Answer, Profile, ProfiledStack


def joined_profiles(answers: Iterable[Answer]) -> Profile:
    """One profile for several workers. `samples` is that of one worker, because they all sample at the same time."""
    profiles = [answer for answer in answers if isinstance(answer, Profile)]
    counts: Counter[tuple[str, tuple[str, ...]]] = Counter()
    for profile in profiles:
        for stack in profile.stacks:
            counts[stack.component, stack.frames] += stack.count
    stacks = [ProfiledStack(component, frames, count) for (component, frames), count in counts.most_common()]
    return Profile(samples=max([profile.samples for profile in profiles], default=0), stacks=tuple(stacks))
