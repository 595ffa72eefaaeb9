"""runtime: the parts of the engine that several of its processes use.

checkpoints/     the stored format of checkpoints and savepoints
compatibility/   whether a new plan can continue from the state of an old one
health/          the verdict on a topology, and what limits its speed
host/            what a supervisor and the workers on its machine share
"""
