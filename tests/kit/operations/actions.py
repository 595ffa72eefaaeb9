"""The routine operations. Each takes a `Run`, and lets its sources grow wherever the job is down."""

from kit.operations.systems import OTHER_KEY

IDLE_S = 10  # of the topics of a job with silences
SILENCE_S = 3 * IDLE_S


def choose_slot(run):
    return run.dice.choice(sorted(run.running.summary().assignment.slots(), key=str))


def crash(run):
    run.site.kill_worker(choose_slot(run))


def deploy(run):
    run.submit(replace=True)


def rescale(run):
    run.tasks = {2: 3, 3: 1, 1: 2}[run.tasks]
    run.running.rebalance(parallelism=run.tasks)


def drain(run):
    run.site.drain(choose_slot(run).supervisor)


def lose_host(run):
    run.site.lose_host(choose_slot(run).supervisor, run.running)


def undo_kill(run):
    run.running.kill(wait_s=run.dice.choice([0, None]))
    run.systems.grow()
    run.site.pause(1)
    run.running.rollback()


def move(run):
    savepoint = run.systems.folder / f"savepoint-{run.systems.published}"
    run.running.kill(savepoint=savepoint)
    run.systems.grow()
    run.site.replace_cluster()
    run.submit(start_from=savepoint)


def edit_key(run):
    """Set a key and erase it, with its letters. Then delete a key that some other bolt does not have."""
    total = run.dice.randrange(1000)
    run.running.set_state("ledger", OTHER_KEY, values={"total": total})
    assert run.running.state("ledger", OTHER_KEY)["total"] == total
    run.systems.grow()
    run.running.delete_state("ledger", OTHER_KEY)


def reset_step(run):
    run.submit(replace=True, drop_state=["seen"])


def silence(run):
    """All sources stay idle until each stored row would have expired. A worker dies meanwhile."""
    run.site.pause(SILENCE_S)
    crash(run)
    run.site.pause(SILENCE_S)


def return_apart(run):
    """After such a silence, `a` gives its backlog some seconds before `b`."""
    run.site.pause(2 * SILENCE_S)
    with run.systems.buffer_topic("b"):
        for _ in range(5):  # which span more than the lateness and the range of a join
            run.systems.grow()
        run.site.pause(IDLE_S / 3)


ROUTINE = (crash, deploy, rescale, drain, lose_host, undo_kill, move, edit_key, reset_step)
OPERATIONS = {operation.__name__: operation for operation in (*ROUTINE, silence, return_apart)}
