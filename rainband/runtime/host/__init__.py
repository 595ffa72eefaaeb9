"""host: what a supervisor and the workers on its machine share.

They never import each other. They meet in the directories, files and messages that are defined here.

They share the directories, the control channel, and the counter that shows that a worker's loop is alive.
"""
