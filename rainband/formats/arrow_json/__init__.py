"""Converts between JSON and Arrow columns in C, without a Python object for each value.

    scanning.py, scanner.c    plain records become columns
    writing.py, writer.c      columns become JSON Lines
    text.h, numbers.h, times.h    single values, in both directions
    doubles.h                 the shortest digits of a double
    columns.h, keys.h         the columns that the scanner fills, and the field of each key
    buffers.h                 growing output, and the conventions of the C code

The C code decides nothing. Whatever it does not take is left to the Python code in `rainband.formats`, which defines
the right result, and does all the work if rainband is not compiled.
"""
