"""Runs what Storm's users have, and packs rainband's classes for Storm.

`foreign.py` is what all components written for Storm share: they know tuples by ids, and answer when they like.
`shell.py` runs them as child processes, and `streamparse/` in the worker. `flux/` reads topologies from YAML.
`export/` goes the other way.
"""

from rainband.storm.export.package import export_storm
from rainband.storm.flux.loading import load_flux
from rainband.storm.shell import ShellBolt, ShellSpout
from rainband.storm.streamparse.project import load_streamparse

__all__ = ["ShellBolt", "ShellSpout", "export_storm", "load_flux", "load_streamparse"]
