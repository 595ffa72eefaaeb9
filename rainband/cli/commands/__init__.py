"""The commands, with their options and help. Those with the same subject share a module, which only `main` imports."""
