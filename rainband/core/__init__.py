"""core: what all other packages build on. Nothing here knows topologies or processes.

clock, durations   the only source of the engine's time, and the durations that users write
config/            settings, and where they come from
fingerprints/      digests of users' code, by which a deploy notices an edit
hints              the only reader of annotations
logs/, metrics/    log lines, counters and histograms
migrations/        turns what earlier releases have stored into today's form
native/            small functions with twins in C
storage/           local and remote files
"""
