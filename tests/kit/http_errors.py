"""The errors of urllib, for tests that raise them without a server."""

from urllib.error import HTTPError


def http_error(status, reason="failed"):
    error = HTTPError("/price", status, reason, {}, None)
    error.close()  # or Python 3.14 warns of its body
    return error
