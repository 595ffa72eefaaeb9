"""The topology of `rainband demo`, written as a user would write it, with only `rainband` and the standard library.

It counts the words in the source code of the standard library. Counts are state, and a sink writes them to SQLite, so
that each word is counted once, even if workers are killed. `truth.py` is a script that does not import rainband. It
counts the same files in one loop, and compares the counts of each word. So a fault of the engine cannot hide in both
counts.
"""
