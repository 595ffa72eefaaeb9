"""Files as the versions of a value that all tasks share, of which the last one that is read counts."""

from __future__ import annotations

from collections.abc import Mapping

from rainband import TopologyContext

READ_AS_LOG = (
    "the link {path} has moved. Its rows go to a side input and also to other steps, so it is read as a log, and a "
    "version that was read before does not become the latest again. Give the side input its own source"
)


def feeds_shared_value(task: TopologyContext) -> bool:
    inputs = [source for component in task.plan.components.values() for source in component.inputs]
    reached = {task.component, *task.plan.downstream(task.component)}
    return any(source.is_side and source.kind == "all" and source.component in reached for source in inputs)


def feeds_only_latest_values(task: TopologyContext) -> bool:
    """Whether each path of its rows ends in a side input or a broadcast, where newer ones replace older ones."""
    edges = [(bolt.id, edge) for bolt in task.plan.components.values() for edge in bolt.inputs]
    reached = [task.component]
    for sender in reached:
        outgoing = [(bolt, edge) for bolt, edge in edges if edge.component == sender and edge.stream != "dead_letters"]
        if not outgoing:
            return False
        for bolt, edge in outgoing:
            if not edge.is_side and edge.kind != "all" and bolt not in reached:
                reached.append(bolt)
    return True


def doubt_about(changed_at: Mapping[str, float], tasks: int) -> str:
    """What to tell about files that were found together, given in the order in which they are read. Or ''."""
    if len(changed_at) < 2:
        return ""
    if tasks > 1:
        return f"{tasks} tasks read versions of a shared value, so any file may count as the latest. Use one task"
    last, newest = list(changed_at)[-1], max(changed_at, key=changed_at.__getitem__)
    if changed_at[last] >= changed_at[newest]:
        return ""
    problem = f"{last} counts as the latest version, because its name sorts last, although {newest} is newer"
    return f"{problem}. Number the files, or remove the old ones"
