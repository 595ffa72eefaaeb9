"""client: the API for programs outside the cluster, which talks to Nimbus.

`Client` talks to Nimbus, and returns a `Running` for each topology. A `LocalCluster` returns the same handle, so a test
and a script use the same calls. Operations of several steps, such as a deploy, are driven from here.
"""
