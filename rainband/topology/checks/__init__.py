"""Validation, which refuses what cannot work, and warnings about what may give wrong results.

- `validate` makes the plan, and collects the problems of `state_problems` and `delivery_problems`. `inspection` checks
  each component when it is added.
- `wrong_results` collects what only a submit refuses: `order_problems`, `time_problems`, `schedule_problems`, and
  part of `source_mistakes`.
- Mistakes in a user's class: `class_mistakes`, `member_names`, `row_buffers`, `tick_buffers`.
- Risks of a topology: `source_mistakes`, `ack_warnings`, `order_warnings`, `time_warnings`.
- `advice` has hints for errors, and `scaling_advice` for workers that would be idle.
"""
