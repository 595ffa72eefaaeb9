"""Runs a job in this process, for `rainband local`, `rainband sql` and `builder.run()`.

`local_run` has the steps, and `run` is the entry of `builder.run()`. `foreground` makes the cluster. `signal_listener`,
`closed_output`, `stopped_line` and `exit_deadline` end a run, and `rows_at_stake` and `letter_file` protect its rows.
"""
