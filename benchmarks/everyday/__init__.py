"""Three everyday jobs that keep totals in a table: in rainband's three forms, in its peers, and in a bare loop."""
