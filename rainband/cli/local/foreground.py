"""The cluster of `rainband local`, `rainband sql` and `run()`, and the signals that stop it.

It calls user code on the command's own thread, which has imported that code, as a worker does. So a module's SQLite
connection, thread-local values and `signal.alarm` work in both.
"""

from __future__ import annotations

import asyncio
import threading
from contextlib import ExitStack
from typing import Any

from rainband.cli.local.exit_deadline import ExitDeadline
from rainband.cli.local.signal_listener import SignalListener
from rainband.cli.signals import stopped_by_signals
from rainband.client.monitoring.notebook import is_in_kernel
from rainband.local.callers_alarm import passing_on_alarm
from rainband.local.cluster import LocalCluster
from rainband.local.drivers import CallerDriver, ThreadDriver
from rainband.worker.offloop.background import watching_all_threads


class ForegroundCluster(LocalCluster):
    """A LocalCluster that runs in real time on its caller's thread, and so only while the caller waits for it."""

    _real_time_driver = CallerDriver


class OwnStateCluster(LocalCluster):
    """A LocalCluster for a run that has made its own state directory, which also works with processes."""

    _processes_keep_state = True


def make_cluster(stack: ExitStack, deadline: ExitDeadline, has_own_state: bool = False, **options: Any) -> LocalCluster:
    """Return a cluster with the `options` of LocalCluster. The caller must close it, and then `stack`.

    Until then, Ctrl-C, SIGTERM and SIGHUP raise KeyboardInterrupt in the caller, and start the `deadline`.
    """
    handles_signals = threading.current_thread() is threading.main_thread()
    if options.get("processes") or is_in_event_loop():
        if handles_signals:
            stack.enter_context(stopped_by_signals(deadline.interrupt))
        cluster = OwnStateCluster(**options) if has_own_state else LocalCluster(**options)
        if is_in_kernel() and isinstance(cluster._driver, ThreadDriver):
            deadline.end_cell = cluster._driver.abandon
    else:
        cluster = ForegroundCluster(**options)
        stack.enter_context(watching_all_threads())
        driver = cluster._driver
        assert isinstance(driver, CallerDriver)
        if handles_signals:
            stack.callback(driver.raise_interrupt)  # for a signal in the last moment
            listener = stack.enter_context(SignalListener(deadline.interrupt, driver.interrupt))
            driver.after_user_code = listener.reclaim
            stack.enter_context(passing_on_alarm(driver))
    stack.enter_context(deadline)
    if not cluster.has_processes:
        deadline.watch(cluster)
    return cluster


def is_in_event_loop() -> bool:
    """Whether the caller is a notebook's cell or an asyncio task, on whose thread `asyncio.run` would raise.

    A running loop alone does not count, because Playwright leaves one on the thread that its objects belong to.
    """
    if is_in_kernel():
        return True
    try:
        return asyncio.current_task() is not None
    except RuntimeError:
        return False
