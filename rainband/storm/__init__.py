"""Run existing Storm components and topologies on rainband, or package rainband topologies for Storm.

`foreign.py` is what all components written for Storm share: they know tuples by ids, and answer when they like.
`shell.py` runs them as child processes, and `streamparse/` in the worker. `flux/` reads topologies from YAML. `export/`
goes the other way.

Components written for Storm are spouts and bolts with a mailbox; this package imports nothing of the worker. Their
input is limited by unread tuples, because a limit on unacked ones would stall bolts that collect batches. streamparse
is replaced by stand-ins, since the real one takes stdout and SIGUSR1 and starts only in the main thread. Tests compare
the two. `core/config/storm.py` reads Storm's settings.
"""

from rainband.storm.export.package import export_storm
from rainband.storm.flux.loading import load_flux
from rainband.storm.shell import ShellBolt, ShellSpout
from rainband.storm.streamparse.project import load_streamparse

__all__ = ["ShellBolt", "ShellSpout", "export_storm", "load_flux", "load_streamparse"]
