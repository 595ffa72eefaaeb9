"""messaging: encodes values, links workers, and sends requests to Nimbus.

    codec/    writes the values of rows, and decodes them to equal values of the same types
    links/    numbers, confirms and repeats the frames between two workers
    rpc/      typed requests to Nimbus and to supervisors, and their answers
    zeromq/   creates all sockets, and follows the names of hosts
    keys      CURVE keys, which decide who may connect

Invariants. While two incarnations are both alive, every message between them arrives exactly once, and in order within
its kind. When one dies, the other gets back the roots of all messages that may not have arrived. A message that
violates the protocol is dropped and counted. The only exception that a peer can cause here is WireError. Every queue is
bounded, and so is every map whose keys come from other processes. Only this package and `runtime/host` import `zmq`,
and nothing here depends on bolts.

A fixed set of types travels, and the receiver gets exactly what was sent. Five functions of `codec/packing.py` have
twins in C (`codec/packing.h`), which `setup.py` lets mypyc call in their place. So they cost no Python call, and need
no module of their own. The C decoder uses recent short texts again, which saves their memory and their hashes. Rows of
streams that carry a whole tuple are flattened, so that they are packed too (`codec/wrapped_rows.py`).
`core/native/prefetching.h` is such a twin, too: while a bolt runs, it has the processor load the next tuples of the
inbox.

A *link* numbers its frames and keeps them until they are confirmed (`links/sender.py`), and asks for missing ones
(`links/receiver.py`). So between two living processes nothing is lost or repeated, whatever ZeroMQ drops.
`links/peer.py` is the state machine that knows which process is at the other end. `links/pool.py` tells peers apart by
their incarnation; when one dies or is replaced, it returns the roots of everything that was not confirmed. Acks and
credit are sent before tuples. Every address except loopback needs CURVE keys.
"""
