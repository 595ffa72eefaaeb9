"""Accounts that may be stolen: three failed logins, a success and a payment, all within ten minutes.

rainband local examples/stolen_accounts.py
"""

from rainband.patterns import Pattern
from rainband.streams import StreamBuilder

STORIES = {
    "ann": [("failure", 0), ("failure", 5), ("failure", 9), ("login", 20), ("search", 60), ("payment", 300)],
    "ben": [("failure", 1), ("login", 8), ("payment", 30)],  # only one typing error
    "eve": [("failure", 2), ("failure", 3), ("failure", 4), ("login", 7), ("payment", 900)],  # pays much later
}
EVENTS = [{"user": user, "kind": kind, "at": at} for user, story in STORIES.items() for kind, at in story]

stolen = (
    Pattern("failures", lambda event: event["kind"] == "failure", times=3)
    .then("login", lambda event: event["kind"] == "login")
    .then("payment", lambda event: event["kind"] == "payment")
)
builder = StreamBuilder("stolen-accounts")
events = builder.source(sorted(EVENTS, key=lambda event: event["at"]), name="events", event_time="at")
matches = events.key_by("user").match(stolen, within_s=600, lateness_s=5)
matches.map(lambda match: f"{match.key} paid {match.end - match.start:g} s after a failed login").print(name="alerts")
topology = builder.create_topology()
