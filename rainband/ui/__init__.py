"""ui: serves the web page and the REST API to browsers and programs.

It is an ordinary client of Nimbus and has no state, so it can be stopped at any time, and several can run at once. Each
answer of the API is a typed record (docs/reference/rest.md). The table `endpoints.ENDPOINTS` has the role and the type
of the answer for each path, and the routes are generated from it.

Invariants: no endpoint answers a request that `access` has not admitted. The page sends requests to no other host.

The OpenAPI document is made from the same table. Everybody who watches a topology shares one question to Nimbus, which
is asked twice a second at most, however many browsers are open. `storm_api.py` translates the same statistics for
Storm's read-only routes, and estimates what rainband does not count.
"""
