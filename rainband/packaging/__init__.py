"""packaging: how does a topology's code reach the workers?

A client imports the user's file and packs the project into a bundle. A supervisor unpacks the bundle. Only workers and
load checks unpickle the components in it.

A *bundle* is a zip of the project with one pickle per component; the same project always gives the same bytes. Required
packages are pinned at the submit, so that every host and a later rollback get the same versions.
"""
