"""Copies this host's state files to its partner, and keeps the copies of the hosts whose partner it is.

    copier.py     decides what to send, and when a part of a checkpoint may go on to Nimbus
    sending.py    reads the files of one transfer, and sends them
    keeper.py     answers the requests of other hosts
    relay.py      puts the copier between the workers and the messages to Nimbus
    service.py    the threads and sockets around them

`overflow_sender.py` uses the same port to move the overflow files of a topology that has left this host.

Nimbus chooses the partners, and releases folders: see `nimbus/hosts/partners.py`.

Invariants
- Each host that a stored part names has all its files, unless its disk was lost.
- A part waits for its copy for one second at most.
- A copy follows its original in being deleted, but never while Nimbus may still choose a checkpoint that needs it.
"""
