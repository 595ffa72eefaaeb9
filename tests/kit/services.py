"""The answer of a service that limits its rate."""

import httpx


def refusal(status=429, **headers):
    """The error of httpx for such an answer."""
    request = httpx.Request("POST", "http://127.0.0.1/model")
    response = httpx.Response(status, headers={name.replace("_", "-"): text for name, text in headers.items()})
    return httpx.HTTPStatusError(f"{status} from the service", request=request, response=response)
