"""The costly tests that CI runs in every turn. Each entry is the beginning of the ids of some tests."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
SEEDS = (
    "tests/simulation/test_simulation.py::test_seeds_that_failed_once",
    "tests/simulation/test_simulation.py::test_checkpoints_and_restores_are_consistent_for_seeds_that_failed_once",
    "tests/simulation/test_simulation.py::test_new_seeds",
)
# They fail if a feature is missing from a catalogue, or the project breaks a rule of its own.
GUARDS = (
    "tests/test_layering.py",
    "tests/test_leaks.py",
    "tests/test_sampling.py",
    "tests/test_source_archive.py",
    "tests/test_suites.py",
    "tests/integration/test_contract_cluster.py::test_a_program_that_uses_every_public_name",
    "tests/unit/contract/test_any_edit.py::test_every_",
    "tests/unit/contract/test_any_pace.py::test_every_",
    "tests/unit/core/test_durations.py::test_every_",
    "tests/unit/promises/test_operations.py::test_each_",
    "tests/unit/streams/test_task_counts.py::test_the_comparison_has_every_",
    "tests/unit/topology/rules/test_dividing.py::test_every_connector_",
    "tests/unit/topology/rules/test_task_counts_of_bolts.py::test_the_comparison_has_every_",
    "tests/unit/ui/editor/test_forms.py::test_every_field_",
)
CORE_CPU_S = 600
# The data of the oldest and the newest release belong here too. `releases.sample_fixture` marks their cases.
CORE = (
    "tests/faults/test_exactly_once.py",
    "tests/faults/test_kills.py",
    "tests/faults/test_lost_hosts.py",
    "tests/faults/test_served_calls.py",
    "tests/faults/test_upgrade.py::test_a_short_downtime",
    "tests/integration/test_exactly_once.py",
    "tests/unit/local/test_exactly_once.py",
    "tests/unit/promises/test_previous_plans.py",
    # One kill for each server.
    "tests/faults/test_leaders.py::test_f16_killed_leader_of_zookeeper",
    "tests/integration/connectors/test_databases.py::test_each_row_once_although_worker_and_server_die",
    "tests/integration/connectors/test_http.py::test_what_was_answered_is_there_although_worker_and_server_die",
    "tests/integration/connectors/test_mqtt.py::test_nothing_is_lost_although_worker_and_server_die",
    "tests/integration/connectors/test_nats.py::test_each_row_is_copied_once_although_the_worker_and_the_server_die",
    "tests/integration/connectors/test_rabbitmq.py::test_nothing_is_lost_although_worker_and_server_die",
    "tests/integration/connectors/test_redis.py::test_each_row_once_although_worker_and_server_die",
    "tests/integration/test_kafka.py::test_the_example_counts_each_order_once_although_workers_die",
    "tests/stores/test_cassandra.py::test_kills_and_deploys",
    "tests/stores/test_mongodb.py::test_each_row_once_although_workers_and_server_die",
)
CHANGED_CONNECTORS_MAX = 4  # more than this share a change, and all their tests would double the time of CI
# The path of a connector's test has the name of its folder, or one of these.
OTHER_NAMES = {
    "database": ("sql_sink", "sqlite"),
    "files": ("s3",),
    "http": ("webhook",),
    "mysql": ("mariadb",),
    "postgres": ("changed_databases", "live_mirror", "quiet_tables"),
}


def is_core(item):
    return item.nodeid.startswith(CORE) or bool(item.get_closest_marker("core"))


def list_changed_files():
    """Return the paths of the files that were added or edited since the previous turn began. A move is no edit."""
    turns = subprocess.check_output(["git", "log", "-2", "--format=%H", "--", "tests/turn.txt"], cwd=ROOT, text=True)
    compare = ["git", "diff", "--name-only", "--find-renames=100%", "-l0", "--diff-filter=AM", turns.split()[-1]]
    return frozenset(subprocess.check_output(compare, cwd=ROOT, text=True).splitlines())


def is_affected(path, changed):
    """Whether the test file at `path` is among the `changed` files, or tests one of a few connectors that have any."""
    connectors = {Path(name).parts[2] for name in changed if name.startswith("rainband/connectors/")}
    if len(connectors) > CHANGED_CONNECTORS_MAX:
        return path in changed
    names = [name for folder in connectors for name in (folder, *OTHER_NAMES.get(folder, ()))]
    return path in changed or any(f"/{name}/" in path or f"/test_{name}" in path for name in names)
