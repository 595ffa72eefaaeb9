"""Decides which GPUs each worker of a host sees. Pure.

    devices 2,3    the workers reserve 1, 0.5 and 0.5        they see "2", "3" and "3"

A reservation is cut into whole devices and one fraction. Fractions are packed tightly, so that whole devices stay free.
A worker must restart to see other devices, so it keeps its own unless moving it relieves an overcommitted one.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from rainband.core.config.resources import DIGITS

Allocation = dict[int, tuple[str, ...]]
"""The devices of each worker, by port. The one of which it has only a fraction comes last."""


class Share(NamedTuple):
    """At most one device. `held` is the device on which it is now, or ''."""

    port: int
    size: float
    held: str


def devices_in(variable: str) -> list[str]:
    """The indexes or UUIDs in CUDA_VISIBLE_DEVICES. As in CUDA, an entry such as -1 hides all that follow it."""
    devices: list[str] = []
    for name in map(str.strip, variable.split(",")):
        if not name or name.startswith("-"):
            break
        if name not in devices:
            devices.append(name)
    return devices


def allocate(devices: Sequence[str], reserved: Mapping[int, float], held: Allocation) -> Allocation:
    """The devices for the GPUs that are `reserved` on each port."""
    shares = []
    for port, amount in sorted(reserved.items()):
        own = iter([device for device in held.get(port, ()) if device in devices])
        shares += [Share(port, size, next(own, "")) for size in _sizes(min(amount, len(devices)))]
    shares.sort(key=lambda share: (-share.size, not share.held))

    def cost(allocation: Allocation) -> tuple[float, int]:
        restarts = sum(allocation[port] != held[port] for port in allocation.keys() & held.keys())
        return round(sum(overcommitted(allocation, reserved).values()), DIGITS), restarts

    # Try to move nothing, then the shares of one device, and then all.
    choices = [[], *[[device] for device in devices], devices]
    return min([_pack(devices, shares, vacated) for vacated in choices], key=cost)


def overcommitted(allocation: Allocation, reserved: Mapping[int, float]) -> dict[str, float]:
    """The devices of which more than the whole is reserved, with the excess."""
    usage: defaultdict[str, float] = defaultdict(float)
    for port, devices in allocation.items():
        for device, size in zip(devices, _sizes(min(reserved[port], len(devices))), strict=True):
            usage[device] = round(usage[device] + size, DIGITS)
    return {device: load - 1 for device, load in usage.items() if load > 1}


def _sizes(amount: float) -> list[float]:
    return [min(1.0, amount - whole) for whole in range(math.ceil(amount))]


def _pack(devices: Sequence[str], shares: Sequence[Share], vacated: Sequence[str]) -> Allocation:
    """Place the shares that are new or on `vacated` devices, each on the fullest device that has room for it."""
    usage = dict.fromkeys(devices, 0.0)
    sizes: defaultdict[int, dict[str, float]] = defaultdict(dict)  # by port and device

    def stays(share: Share) -> bool:
        return bool(share.held) and share.held not in vacated

    def best_for(share: Share) -> str:
        others = [device for device in devices if device not in sizes[share.port]]
        fitting = [device for device in others if round(usage[device] + share.size, DIGITS) <= 1]
        if fitting:
            return max(fitting, key=lambda device: (usage[device], device == share.held))
        return min(others, key=usage.__getitem__)

    for share in sorted(shares, key=stays, reverse=True):
        device = share.held if stays(share) else best_for(share)
        usage[device] += share.size
        sizes[share.port][device] = share.size
    return {port: tuple(sorted(own, key=own.__getitem__, reverse=True)) for port, own in sizes.items()}
