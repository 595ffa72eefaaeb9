"""How `FileSpout` reads. `listing` lists files, and `tracking` recognises them when they are renamed or copied.
`decompression` undoes compression and encodings. `text` and `binary_formats` cut a file into records, for the readers
in `source`. `changes` is another source, which mirrors whole files by their paths. `folders` expands `**`, and
`following` decides how `links` treats the targets of a link that moves. `exports` recognises a file that was written
anew, `rewrites` keeps it from being read twice, and `recoding` converts positions when the encoding changes.
"""
