"""compatibility: compares two plans, and decides which component takes over which state, or refuses the deploy. Pure.

`mapping` makes that decision, and asks the other modules:

    identity, renames                   which new component is an old one
    moved_steps, unmarked_steps         which step is meant if a generated name has passed to another
    state_meaning, change_warnings      whether state now stands for something else, or may do so
    key_changes, time_changes           whether its keys or its event times have changed
    waiting_inputs, moved_functions     where waiting tuples continue if a bolt has other inputs
    result_times, join_sides            what follows if a join dates or receives its rows in another way
    kept_ranges, new_columns            whether the stored rows suffice for a new feature or column
    finished_spouts, source_changes     whether a spout reads again, and what it has already read
    waivers                             what `--keep-state` may waive

`rewinds` says which tables are rewritten or suspect after a return to older state. Nimbus imports this package, so
nothing here unpickles.
"""
