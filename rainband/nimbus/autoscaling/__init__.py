"""Decides how many workers and tasks a topology needs.

`autoscaler` only orders ordinary rebalances. Each is a pause, so it does not search by trial and error: `demand`
computes the work that the input asks for, and `sizing` goes to that size in one step.
"""
