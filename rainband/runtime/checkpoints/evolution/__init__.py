"""evolution: what follows if new code reads stored values differently.

    class_changes, equal_keys   new code has changed a stored class
    converted_keys              a source now converts fields that were text
    unloadable_values           a value cannot be unpickled

Rows are decoded and routed one by one if new code has changed a stored class. The same holds if keys are instances
of users' classes, because any new code may hash those differently.
"""
