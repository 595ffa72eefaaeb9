"""editor: draws a flow, which is an ordinary `.sql` file, shows the rows at each step, and deploys it.

The text is the only model. `flow` reads the steps from it, `step_forms` and `table_forms` show a statement as a form,
and `edits` turns each action of the page into a new text. None of these runs anything. `previews` runs the steps on
samples, in the process that `process` keeps warm. `deploys` calls `rainband submit`, `folder` has all access to files,
and `routes` connects them to `ui`.

Invariants: an edit changes no byte outside the statements that it concerns. The server never imports a flow's modules.
"""

import rainband.sql  # noqa: F401  # says which extra to install, if its libraries are missing
