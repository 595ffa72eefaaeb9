"""How `WebhookSpout` works. `server` takes requests on a thread, and holds their answers until `spout` commits.
`bodies` splits them into records, `budget` limits their memory, and `refusals` reports those that go wrong.
"""
