"""How `FileSpout` reads. `finding` lists files, and `tracking` recognises them when they are renamed or copied.
`streams` undoes compression and encodings. `text` and `tables` cut a file into records, for the readers in `source`.
`changes` is another source, which mirrors whole files by their paths. `folders` expands `**`, and `rereads` reports
followed files that are read again. `following` decides how `links` treats the targets of a link that moves.
"""
