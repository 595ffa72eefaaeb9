"""Tells people and monitoring systems what the cluster does. Nothing here makes a decision.

`queries` handles the read-only requests, and `views` builds their answers. `statistics` adds up the reports of one
topology's workers: `rates` come from `recent_reports`, while `retired_totals` and `tallies` keep totals from falling.
`error_log`, `crash_loops`, `job_release` and `plan_traits` supply the health checks in `runtime/health/`.

`history` records a day of statistics. `timeline` makes the events of each topology name, with the help of `outages`
and `letter_orders`, and `events` stores and serves
them. `event_log` makes the lines of the daemon's log, `audit` records who gave which command, and `log_requests`
collects the logs of workers.
"""
