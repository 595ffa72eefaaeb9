"""A table of jobs and of ordinary edits to them, and the means to deploy each edit in the middle of a run.

rows                                    the input of the sources `a` and `b`
table                                   jobs as source text, and edits as replacements in that text
stream_jobs, class_jobs, sql_jobs       the table itself
runs                                    a job on the virtual clock, and uninterrupted runs to compare it with
verdicts                                whether an edit gave a right result, or was refused or announced
"""
