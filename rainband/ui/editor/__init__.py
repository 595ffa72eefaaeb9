"""editor: draws a flow, which is an ordinary `.sql` file, shows the rows at each step, and deploys it.

The text is the only model. `flow` reads the steps from it, `forms/` shows a statement as a form, and `edits` turns each
action of the page into a new text. None of these runs anything. `previews/` runs the steps on samples, and explains
their errors. `deploys` calls `rainband submit`, `folder` has all access to files, and `routes` connects them to `ui`.
`keys` follows a key through the steps. `running` compares a text with the one on the cluster, and `topology_names` says
which topology that is.

Invariants: an edit changes no byte outside the statements that it concerns. The server never imports a flow's modules.

The page sends the text with each action, and gets back a new text and its steps; undo is a list of texts. A statement
fits a form only if writing the form's values gives the same tokens, so a form cannot lose a part of a query. An edit
compares the old and the new tokens, and keeps the bytes of those that stay, and all comments (`lexing.py`).
What was typed and is not in the text yet belongs to `static/inputs.js`, until it is applied or the user discards it.

A preview uses the planner and the bolts of `sql`, but plans each step alone, over the rows of its inputs
(`previews/step_runs.py`). So a bad row belongs to one step, and a change reruns only the steps below it. Samples end,
which allows more than an endless stream does, so each end of the flow is also planned as it would be deployed. Previews
import users' modules, so they run in a process that the server keeps warm and kills at its limits. A deploy is
`rainband submit` in another process. `ui` knows the editor only as an `Extension`.
"""

import rainband.sql  # noqa: F401  # says which extra to install, if its libraries are missing
