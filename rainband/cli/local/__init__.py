"""Runs a job in this process, for `rainband local`, `rainband sql` and `builder.run()`.

`local_run` has the steps, and `run` is the entry of `builder.run()`. `preparing` loads the job, `foreground` makes the
cluster, and `watching` follows it. `signal_listener`, `closed_output`, `stopped_line` and `exit_deadline` end a run,
and `summary` and `exit_code` report it. `own_state`, `rows_at_stake` and `letter_file` protect its rows.
"""
