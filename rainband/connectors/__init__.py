"""A `Connector` makes a spout, a sink and a table available under one name in SQL, and as a form in the editor.

Each folder here has the code of one system: its `connection`, `source`, `sink` and `table`. Its `__init__.py` has the
`Connector`, which names those classes by path, so a query imports only the libraries that it uses. Programs import the
classes from `rainband.sources`, `rainband.sinks` and `rainband.tables`.

A package registers a connector in the entry point group `rainband.connectors`. So does rainband, except for those that
`registry` lists as built in. Entry points are loaded one by one, so a broken package harms only those who name its
connector.
"""

from rainband.connectors.description import Connector, Option
from rainband.connectors.value_forms import ValueForm

__all__ = ["Connector", "Option", "ValueForm"]
