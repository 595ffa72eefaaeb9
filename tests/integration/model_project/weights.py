"""Stands for a module that loads a model. Workers import it, so all their tasks share its variables."""

import functools
import json
import os
import weakref

ALIVE = weakref.WeakSet()


def note(folder, kind, **values):
    with open(f"{folder}/{kind}", "a") as file:
        file.write(json.dumps({"pid": os.getpid(), **values}) + "\n")


@functools.cache
def load_shared(folder):
    note(folder, "shared", devices=os.environ["CUDA_VISIBLE_DEVICES"], threads=os.environ["OMP_NUM_THREADS"])
