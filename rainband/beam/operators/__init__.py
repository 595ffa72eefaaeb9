"""operators: run the stages of a pipeline, in the `bundles` of Beam.

Each kind of stage has an operator: `stateless`, `grouping` and `triggers` (GroupByKey), `pardo` (side inputs),
`stateful` and `splittable`. rainband's key is a *lane*, which stands for many of Beam's keys. What a lane remembers is
in `records` and `agenda`.
"""
