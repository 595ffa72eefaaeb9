"""Backs up a cluster's topologies, and restores them on another one."""
