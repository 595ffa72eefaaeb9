"""messaging: encodes values, links workers, and sends requests to Nimbus.

The layers, each of which uses only those above it:

    packing   writes small plain rows at their emit, and reads them
    values    encodes all other rows, and decodes them to equal values of the same types
    frames    the format of one frame
    link      numbers, receipts, repeats and limits between this process and one peer; pure
    links     all links of a worker, and the process behind each address; pure
    keys      CURVE keys, which decide who may connect
    sockets   creates all ZeroMQ sockets
    network   sends frames over ZeroMQ or in memory
    rpc       typed requests to Nimbus and their answers

Invariants. While two incarnations are both alive, every message between them arrives exactly once, and in order within
its kind. When one dies, the other gets back the roots of all messages that may not have arrived. A message that
violates the protocol is dropped and counted. The only exception that a peer can cause here is WireError. Every queue is
bounded, and so is every map whose keys come from other processes. Only this package and `host` import `zmq`, and
nothing here depends on bolts.
"""
