"""The store and the election in ZooKeeper, for several Nimbuses."""
