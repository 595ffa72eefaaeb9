"""storage: files, wherever they are kept. The engine and the connectors both use it.

local_files    durable writes and locks on this host
sqlite_files   the private databases of the engine
filesystems    object stores and the other file systems of fsspec
hdfs           corrections to fsspec's client of HDFS
"""
