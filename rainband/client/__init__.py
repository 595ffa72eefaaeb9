"""client: the API for programs outside the cluster, which talks to Nimbus.

`Client` talks to Nimbus, and returns a `Running` for each topology. A `LocalCluster` returns the same handle, so a test
and a script use the same calls. Operations of several steps, such as a deploy, are driven from here.

    deploys/      reviews a new version, replaces the old one with it, and watches how it does
    monitoring/   a running topology's rows, state, dead letters, logs and profile
    backups/      backs up a cluster's topologies, and restores them on another one
"""
