"""Decides where the tuples that wait in a bolt continue, if a new version gives it other inputs. Pure.

old: orders -> total       new: orders -> filter -> total       they wait in `filter` instead
old: orders -> filter -> total       new: orders -> total       their elements are unpacked into fields

Each side of a stream's join is treated like that.
"""

from __future__ import annotations

from rainband.runtime.compatibility.join_sides import is_direct
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.topology.plan import ComponentPlan, InputPlan, consumers_of

Address = tuple[str, str]
"""A component and one of its streams."""

WHOLE_ELEMENT = "value"  # the last field of a stream between two steps


class WaitingInputs:
    """The inputs of the `old` bolt, and of the `new` one that takes it over."""

    def __init__(self, mapping: StateMapping, old: ComponentPlan, new: ComponentPlan) -> None:
        self._mapping = mapping
        self._old = old
        self._new = new
        self._is_join = old.is_stream_join and new.is_stream_join

    def match(self, address: Address, is_result: bool = False) -> Address | None:
        """Return the input that continues an old one. Below a renamed or inserted bolt, it has the same fields.

        What waits in a sink `is_result`. It is always written, because no task computes it again.
        """
        mapping = self._mapping
        fields = mapping.old.components[address[0]].streams[address[1]].fields
        fields_by_input = {
            (source.component, source.stream): {*mapping.new.components[source.component].streams[source.stream].fields}
            for source in self._new.inputs
        }
        successor = (mapping.sender(address[0]), address[1])
        if successor in fields_by_input:
            return successor
        old_inputs = [(source.component, source.stream) for source in self._old.inputs]
        fitting = self._list_with_same_form(address)
        if not is_result:
            continued = {(mapping.sender(component), stream) for component, stream in old_inputs}
            fitting = [new for new in fitting if new not in continued and fields_by_input[new].issuperset(fields)]
        # Both sides of a join may have the same fields. Then the stream, or the order of subscriptions, decides.
        same_place = [new for old, new in zip(old_inputs, fields_by_input, strict=False) if old == address]

        def rank(new: Address) -> tuple[int, bool, bool]:
            return len(fields_by_input[new].intersection(fields)), new[1] == address[1], new in same_place

        return max(fitting, key=rank, default=None)

    def match_removed_step(self, address: Address) -> Address | None:
        """Return the source that a stream's step now reads itself, if it got its elements whole from `address`."""
        old = self._mapping.old
        sender = old.components[address[0]]
        if not (self._new.is_step and sender.is_step and sender.streams[address[1]].fields[-1:] == (WHOLE_ELEMENT,)):
            return None
        candidates = self._list_candidates(address)
        if len(candidates) != 1 or self._mapping.new.components[candidates[0].component].is_step:
            return None
        (source,) = candidates
        above = {self._mapping.sender(name) for name in old.components if sender.id in old.downstream(name)}
        return (source.component, source.stream) if source.component in above else None

    def find_inserted_step(self) -> ComponentPlan | None:
        """As `find_step_for`, for a step with only one input."""
        if len(self._old.inputs) != 1:
            return None
        (source,) = self._old.inputs
        return self.find_step_for((source.component, source.stream))

    def find_step_for(self, address: Address) -> ComponentPlan | None:
        """Return the new step that now reads an input of a stream's step, if that cannot take its old tuples.

        They wait there instead. So it must lead nowhere else, where they would arrive for a second time, and must not
        wait for a watermark, which may have passed them.
        """
        has_one_path = self._is_join or len(self._old.inputs) == 1
        if not (self._old.is_step and self._new.is_step and has_one_path) or self._can_take(address):
            return None
        mapping = self._mapping
        wanted = (mapping.sender(address[0]), address[1])
        continued = {mapping.sender(name) for name in mapping.old.components}
        consumers = consumers_of(mapping.new.components)
        links = [(source.component, self._new.id) for source in self._list_candidates(address)]
        found = {}
        for name, reader in links:  # which grows
            step = mapping.new.components[name]
            if name in continued or step.waits or not step.is_step or consumers[name] != [reader]:
                continue
            if wanted in [(source.component, source.stream) for source in step.inputs]:
                found[name] = step
            links += [(source.component, name) for source in step.inputs if not source.cyclic]
        return found.popitem()[1] if len(found) == 1 else None

    def may_discard(self, sender: str) -> bool:
        """Whether the tuples of a dropped component come again, or the bolt has given up that input for no other.

        A sink discards nothing, so that its output does not depend on how fast it has written.
        """
        mapping = self._mapping
        if (sender, "") not in mapping.dropped or self._old.sink_key is not None:
            return False
        continued = {mapping.sender(source.component) for source in self._old.inputs if source.component != sender}
        return mapping.emits_again(sender) or all(source.component in continued for source in self._new.inputs)

    def may_strand_tuples(self) -> bool:
        """Whether the tuples of an old input would have nowhere to go."""
        sources = [source for source in self._old.inputs if not self.may_discard(source.component)]
        addresses = [(source.component, source.stream) for source in sources if not source.combines]
        return not all(self._can_take(address) or self.find_step_for(address) for address in addresses)

    def _list_candidates(self, address: Address) -> tuple[InputPlan, ...]:
        """Return the new inputs that may continue an old one. The rows of a join must stay on their side."""
        if not self._is_join:
            return self._new.inputs
        side = [(source.component, source.stream) for source in self._old.inputs].index(address)
        return self._new.inputs[side : side + 1]

    def _list_with_same_form(self, address: Address) -> list[Address]:
        """As `_list_candidates`, but a join's input must still be a source's own rows, or still (key, element)."""
        candidates = [(source.component, source.stream) for source in self._list_candidates(address)]
        if not self._is_join:
            return candidates
        return [new for new in candidates if is_direct(new[1]) == is_direct(address[1])]

    def _can_take(self, address: Address) -> bool:
        return (self.match(address) or self.match_removed_step(address)) is not None


def advise_on_stranded_tuples(mapping: StateMapping, name: str) -> str:
    """Return the fix if no bolt takes over the tuples that wait in the old bolt `name`."""
    if not mapping.component(name):
        return f"{mapping.advise_on_removal(name).fix}, or deploy once they are processed"
    return (
        "Those rows lack the fields of its new input. To keep them, deploy once they are processed. In a stream, "
        "they can also move into a step that you insert before it, if that step feeds nothing else and does not wait "
        f"for the watermark, as windows and sorted steps do. To discard them with its state, use --drop-state {name}"
    )
