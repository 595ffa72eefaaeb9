"""The command line. It may use all other packages, and does nothing that a program could not do through the API.

`main.run(argv)` is the only entry point. It parses the arguments, runs one command, and returns an exit code: 0 done,
1 failed in user code, 2 bad usage, 3 refused, 4 unreachable, 5 not allowed, 6 not reached in time, 130 interrupted.
Results go to stdout, as text or (with `--json`) as one document per line. Everything else goes to stderr.
`health` exits with its verdict.

Each part imports only those above it:

    text/            what commands print. Control characters in the output of user code are escaped
    the files here   shared options, the topology that a command names, signals, and the servers that commands start
    local/           runs a job in this process, also for `builder.run()`
    submitting/      puts a job on a cluster
    commands/        `main` imports only the one that runs, so `rainband --help` loads neither zmq nor rich
"""
