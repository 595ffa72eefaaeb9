"""The command line. It may use all other packages, and does nothing that a program could not do through the API.

`main.run(argv)` is the only entry point. It parses the arguments, runs one command, and returns an exit code: 0 done,
1 failed in user code, 2 bad usage, 3 refused, 4 unreachable, 5 not allowed, 6 not reached in time, 130 interrupted.
Results go to stdout, as text or (with `--json`) as one document per line. Everything else goes to stderr.

Commands with the same subject share a module, which is imported only when one of them runs. So `rainband --help` is
fast: it imports none of them, and neither zmq nor rich.

`health` exits with its verdict. Control characters in the output of user code are escaped.
"""
