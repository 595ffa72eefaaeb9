"""restore: gives the records of a checkpoint or savepoint to a worker's tasks.

restoring        restores the tasks, and `changed_inputs` tells them which fields of their waiting rows are new
savepoints       reads the records of a checkpoint or savepoint, or checks that a deploy can use them
redistribution   gives the records of another topology to the tasks of this one, and lists the modules of its rules
source_hold      keeps new rows from overtaking those that waited during a rescaling
on_hold          keeps a restored copy away from its sinks
table_rewrites   starts the rewrite of owned tables after a return to older state
"""
