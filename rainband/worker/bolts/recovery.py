"""Calls a task's `after_failure` hooks, so that user code can reconnect.

`Recovery` wraps the callbacks of the task, so a hook runs on the same thread or asyncio loop as they do, and a task
without hooks pays nothing. While a hook keeps raising, the wrapper raises a planned `RetryLater` instead of making the
call. Every processor already handles that: the task pauses, its rows keep their order, and no try is counted.

Hooks run at most once a second, and calls go on in between, so that bad rows do not slow down good ones. Such a call
may fail only because an earlier error has broken the connection, so it is never the last try of its row.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from math import inf
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from rainband.error_kinds import REPAIRED_AT, ErrorKind, kind_of, outage_kind_of
from rainband.errors import FailTuple, RetryLater, describe_error
from rainband.topology.components import MailboxBolt, StatefulBolt
from rainband.topology.failure_hooks import NAME, STEP_HOOKS, Hook, failure_hooks
from rainband.topology.retry_policy import RetryPolicy
from rainband.worker.bolts.sinks import REPORT_AGAIN, SinkProcessor
from rainband.worker.bolts.staging_sinks import StagingSinkProcessor
from rainband.worker.bolts.transactional import TransactionProcessor
from rainband.worker.bolts.until_ack import UntilAckRunner
from rainband.worker.offloop.call import CURRENT_CALL
from rainband.worker.offloop.emits import has_async_callbacks, runs_off_loop
from rainband.worker.tasks.binding import bind_methods
from rainband.worker.tasks.return_check import check_returned

if TYPE_CHECKING:
    from rainband.worker.reporting.user_errors import UserErrors
    from rainband.worker.tasks.local_task import LocalBolt

INTERVAL_S = 1.0
BACKOFF_MAX_S = 10.0


class Recovery:
    """The hooks of one task whose calls are not async. `pending` has those that must run, each with its error."""

    def __init__(self, local: LocalBolt, errors: UserErrors) -> None:
        self.bolt = local.instance
        self.task = local.runner
        self.component = local.component
        self.errors = errors
        self.clock = self.task.emitter.setup.clock
        self.policy = RetryPolicy.of(self.bolt)
        self.hooks = failure_hooks(self.bolt)
        self.pending: list[tuple[Hook, Exception]] = []  # not a dict, since a hook may be unhashable
        self.suspects: frozenset[type] = frozenset()  # the classes of errors that may have broken the connection
        self.harmless: frozenset[type] = frozenset()  # those after which a call has succeeded without the hooks
        self.due_at = -inf
        self.failures = 0  # of the hooks, in a row
        self.outage = ""
        self.outage_kind = ""

    def call(self, callback: Callable[..., Any], *arguments: Any) -> Any:
        """Call `callback`, after the hooks if they are due. Raises RetryLater while they fail."""
        if self.pending:
            self.recover()
        suspects = self.suspects
        try:
            result = callback(*arguments)
        except Exception as error:
            self.note_failure(error, suspects)
            raise
        if suspects:
            self.note_harmless(suspects)
        return result

    def recover(self) -> None:
        if self.pending and self.clock() >= self.due_at:
            with self.running_hooks(), self.outside_of_call():
                while self.pending:
                    hook, error = self.pending[0]
                    check_returned(self.component, NAME, hook(error))
                    del self.pending[0]
        self.wait_if_failing()

    def tick(self) -> Any:
        """Call `tick`, unless the hooks are failing."""
        with suppress(RetryLater):
            self.recover()
        return None if self.outage else self.call(self.bolt.tick)

    def on_end(self) -> Any:
        """Call `on_end` even if the hooks are failing, because it is never called again."""
        with suppress(RetryLater):
            self.recover()
        return self.bolt.on_end()

    def note_harmless(self, suspects: frozenset[type]) -> None:
        self.harmless |= suspects
        self.suspects -= suspects

    def note_failure(self, error: BaseException, suspects: frozenset[type] = frozenset()) -> None:
        """Schedule the hooks, unless the error only concerns a row or a rate limit. `suspects` preceded its call."""
        hooks = vars(error).pop(STEP_HOOKS, self.hooks)
        if not isinstance(error, Exception) or isinstance(error, FailTuple):
            return
        wait = RetryLater.of(error)
        if wait is not None and (self.bolt.waits_for_outages or not wait.is_implied):
            return
        if kind_of(error, self.policy.gives_up_on, self.policy.waits_out) is not ErrorKind.BAD_ROW:
            others = [entry for entry in self.pending if entry[0] not in hooks]
            self.pending = [*others, *[(hook, error) for hook in hooks]]
            if hooks:
                self.suspects |= {type(error)} - self.harmless
            if hooks and suspects:
                vars(error)[REPAIRED_AT] = self.due_at

    @contextmanager
    def running_hooks(self) -> Iterator[None]:
        """Record the result of the hooks in this block, and when they may run again."""
        token = CURRENT_CALL.set(None)  # so that they cannot emit off the loop
        try:
            yield
        except Exception as error:
            self.failures += 1
            self.outage_kind = outage_kind_of(error)
            self.outage = f"{NAME} raises {describe_error(error)}"
            if self.failures == 1:
                self.errors.failed_try(self.task.task, error, None, is_first=True, is_last=False)
            elif self.failures == REPORT_AGAIN:
                self.errors.report(self.task.task, error, None)
        else:
            self.failures = 0
            self.outage = ""
            self.suspects = frozenset()
        finally:
            CURRENT_CALL.reset(token)
        doublings = min(max(0, self.failures - 1), 10)
        self.due_at = self.clock() + min(BACKOFF_MAX_S, INTERVAL_S * 2**doublings)

    @contextmanager
    def outside_of_call(self) -> Iterator[None]:
        """Refuse emits and state in this block. The transaction of the next call has already begun."""
        processor = self.task.processor
        is_inline = not runs_off_loop(self.bolt)
        switches: list[Any] = [self.task.emitter] if is_inline else []  # off the loop, CURRENT_CALL decides
        if isinstance(processor, TransactionProcessor) and (is_inline or processor.time.waits_for_calls):
            switches = [processor.emitter, processor.emitter.call]
        active = [switch for switch in switches if switch.active]
        for switch in active:
            switch.active = False
        try:
            yield
        finally:
            for switch in active:
                switch.active = True

    def wait_if_failing(self) -> None:
        if self.outage:
            wait = RetryLater(max(0.0, self.due_at - self.clock()), self.outage)
            wait.is_planned = True
            raise wait

    def report(self, counts: dict[str, Any]) -> dict[str, Any]:
        """The fields of a TaskCount that change while the hooks fail. A deploy does not wait for `retrying` rows."""
        if not self.outage:
            return {}
        retrying = max(counts["queued"], counts.get("retrying", 0))
        return {"outage": self.outage, "outage_kind": self.outage_kind, "retrying": retrying, "throttled": False}


class AsyncRecovery(Recovery):
    """The hooks of one task whose calls overlap. New calls wait while the open ones end and the hooks run."""

    def __init__(self, local: LocalBolt, errors: UserErrors) -> None:
        super().__init__(local, errors)
        self.open_calls = 0
        self.has_no_calls = asyncio.Event()
        self.lock = asyncio.Lock()

    async def call(self, callback: Callable[..., Any], *arguments: Any) -> Any:
        if self.pending:
            await self.recover_async()
        suspects = self.suspects
        self.open_calls += 1
        try:
            result = await _awaited(callback(*arguments))
        except Exception as error:
            self.note_failure(error, suspects)
            raise
        else:
            if suspects:
                self.note_harmless(suspects)
            return result
        finally:
            self.open_calls -= 1
            if not self.open_calls:
                self.has_no_calls.set()

    async def recover_async(self) -> None:
        async with self.lock:
            if self.pending and self.clock() >= self.due_at:
                while self.open_calls:
                    self.has_no_calls.clear()
                    await self.has_no_calls.wait()
                with self.running_hooks(), self.outside_of_call():
                    while self.pending:
                        hook, error = self.pending[0]
                        check_returned(self.component, NAME, await _awaited(hook(error)))
                        del self.pending[0]
        self.wait_if_failing()

    async def tick(self) -> Any:
        with suppress(RetryLater):
            await self.recover_async()
        return None if self.outage else await self.call(self.bolt.tick)

    async def on_end(self) -> Any:
        with suppress(RetryLater):
            await self.recover_async()
        return await _awaited(self.bolt.on_end())


async def _awaited(result: object) -> Any:
    return await result if inspect.isawaitable(result) else result


def install_recovery(local: LocalBolt, errors: UserErrors) -> None:
    """Wrap all callbacks of a task that has been built."""
    bolt = local.instance
    task = local.runner
    processor = task.processor
    recovery = AsyncRecovery(local, errors) if has_async_callbacks(bolt) else Recovery(local, errors)
    local.recovery = recovery
    if isinstance(processor, SinkProcessor):
        processor.write = partial(recovery.call, processor.write)
    elif task.calls is not None and isinstance(runner := task.calls.runner, UntilAckRunner):
        runner.execute = partial(recovery.call, runner.execute)
    else:
        task.callbacks.wrap(recovery.call)
    if isinstance(processor, StagingSinkProcessor):
        processor.publish = partial(recovery.call, processor.publish)
    if isinstance(processor, TransactionProcessor):
        timer_callbacks = processor.state.waits.callbacks
        for name in timer_callbacks.keys() - {"sides_are_ready"}:
            timer_callbacks[name] = partial(recovery.call, timer_callbacks[name])
    if isinstance(bolt, MailboxBolt):
        bind_methods(bolt, {"reject": partial(_reject, recovery, bolt.reject)})
    # Not on the bolt itself, which may call these from other callbacks. A stateful bolt always ends on the loop.
    if not (isinstance(bolt, StatefulBolt) and runs_off_loop(bolt)):
        local.tick_receiver = SimpleNamespace(tick=recovery.tick, on_end=recovery.on_end)


def _reject(recovery: Recovery, reject: Callable[..., None], tup: object, error: BaseException) -> None:
    recovery.note_failure(error)
    reject(tup, error)
