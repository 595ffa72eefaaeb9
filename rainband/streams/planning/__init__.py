"""planning: turns the graph of steps into bolts.

`assembly` adds the bolts to an ordinary topology, and `ordering` splits a keyed bolt where a retry would reorder later
state. `bolt_options` gives each bolt the options of its steps, and `inlets` has the rules by which tuples become
elements.
"""
