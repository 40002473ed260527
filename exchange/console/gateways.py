"""Requests to the web gateways, with the knowledge whether a failed one may have arrived.

Each request has a connection of its own, and nothing here sends a request again. On a reused
connection, a request that was never read could not be told from one whose answer was lost.
"""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Mapping, Sequence
from contextlib import closing
from http.cookies import SimpleCookie
from typing import Any, Final, NamedTuple
from urllib.parse import SplitResult

_CONNECT_S: Final = 3.0
_ANSWER_S: Final = 15.0
"""A gateway answers within about 10 s, also without a majority."""
_BODY_BYTES_MAX: Final = 16 << 20


class NotSent(Exception):
    """No byte of the request has left this process."""


class AnswerLost(Exception):
    """The request may have reached the gateway."""


class Answer(NamedTuple):
    """`body` is a problem document if the status is 400 or above."""

    status: int
    body: dict[str, Any]
    cookie: str = ""

    @property
    def detail(self) -> str:
        return str(self.body.get("detail") or self.body.get("title") or f"status {self.status}")


class Gateways:
    """The gateways of one exchange, of which one is in use. `headers` has the credentials."""

    def __init__(self, urls: Sequence[SplitResult], tls: ssl.SSLContext) -> None:
        self.urls, self.tls = list(urls), tls
        self.headers: Mapping[str, str] = {}

    @property
    def url(self) -> str:
        """Of the gateway in use."""
        return self.urls[0].geturl()

    def use_next(self) -> None:
        self.urls = [*self.urls[1:], self.urls[0]]

    def read(self, path: str) -> Answer:
        """GET from the first gateway that can answer, which stays in use. Raises NotSent."""
        problems, unsure = [], None
        for _ in range(len(self.urls)):
            try:
                answer = self.send("GET", path)
            except (NotSent, AnswerLost) as error:
                problems.append(str(error))
            else:
                if answer.status < 500 and answer.body.get("hasLeader") is not False:
                    return answer
                unsure = answer
            self.use_next()
        if unsure is None:
            raise NotSent("; ".join(problems))
        return unsure

    def send(self, method: str, path: str, body: Mapping[str, object] | None = None) -> Answer:
        """Send one request once, to the gateway in use. Raises NotSent or AnswerLost."""
        url = self.urls[0]
        connection = http.client.HTTPConnection(url.netloc, timeout=_CONNECT_S)
        if url.scheme == "https":
            connection = http.client.HTTPSConnection(
                url.netloc, timeout=_CONNECT_S, context=self.tls
            )
        headers, content = dict(self.headers), None
        if body is not None:
            headers["Content-Type"], content = "application/json", json.dumps(body).encode()
        with closing(connection):
            try:
                connection.connect()
            except ssl.SSLCertVerificationError as error:
                remedy = "name its certificate authority with --cacert"
                raise NotSent(
                    f"{self.url} is not trusted: {error.verify_message}; {remedy}"
                ) from None
            except OSError as error:
                raise NotSent(f"{self.url} cannot be reached: {error.strerror or error}") from None
            try:
                connection.sock.settimeout(_ANSWER_S)
                connection.request(method, url.path + path, content, headers)
                return _answer_of(connection.getresponse())
            except (OSError, http.client.HTTPException, ValueError) as error:
                why = str(error) or type(error).__name__
                raise AnswerLost(f"{self.url} gave no valid answer ({why})") from None


def _answer_of(response: http.client.HTTPResponse) -> Answer:
    """Raises ValueError for an answer that is not the gateway's, such as a proxy's error page."""
    content = response.read(_BODY_BYTES_MAX)
    try:
        body = {} if response.status == 204 else json.loads(content)
    except ValueError:
        body = None
    if not isinstance(body, dict) or (response.status >= 300 and "code" not in body):
        raise ValueError(f"status {response.status} without the JSON of a gateway")
    cookies = SimpleCookie(response.getheader("Set-Cookie", ""))
    return Answer(response.status, body, next((each.value for each in cookies.values()), ""))
