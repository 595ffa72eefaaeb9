"""config: all settings, where their values come from, and which values are allowed.

Keys are flat and dotted, as in Storm. Precedence: command line > RAINBAND_* variables > file > builder > default. The
settings of a component take precedence over those of its topology.

Each setting has a unit, a default and limits. An unknown key is an error with a suggestion.
"""
