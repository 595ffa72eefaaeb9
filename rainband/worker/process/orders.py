"""Lets a spare or a load check wait for orders of its supervisor, which come as bytes on standard input."""

from __future__ import annotations

import os
import signal
import threading


def listen_for_orders(*, once: bool) -> threading.Semaphore:
    """Return a semaphore that counts the orders. Call it before any user code, which gets an empty standard input.

    This process and its children end with the supervisor. With `once`, that holds only until the first order.
    """
    pipe = os.dup(0)
    orders = threading.Semaphore(0)
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)

    def listen() -> None:
        while os.read(pipe, 1):
            orders.release()
            if once:
                os.close(pipe)
                return
        os.killpg(os.getpid(), signal.SIGKILL)

    threading.Thread(target=listen, name="rainband-orders", daemon=True).start()
    return orders
