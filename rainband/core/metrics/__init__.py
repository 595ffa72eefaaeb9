"""metrics: the instruments that tasks count with. Pure.

histogram   latencies in buckets that can be added and subtracted, accurate to 2 %
hot_keys    the most frequent keys of a fields grouping
user        the metrics that `context.counter`, `gauge` and `histogram` return
summary     turns the sums that workers report into numbers for people
"""
