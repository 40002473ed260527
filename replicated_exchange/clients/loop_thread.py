"""How blocking code runs a coroutine."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Coroutine
from typing import Any, Protocol, TypeVar

from replicated_exchange.clients.errors import ExchangeError

Value = TypeVar("Value")


class Run(Protocol):
    """Runs a coroutine on some loop, and blocks until it is done."""

    def __call__(self, work: Coroutine[Any, Any, Value], /) -> Value: ...


class LoopThread:
    """An event loop in a thread of its own."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._serve, name="trader", daemon=True)
        self._thread.start()

    def run(self, work: Coroutine[Any, Any, Value]) -> Value:
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise ExchangeError("the trader was closed during the call: connect again") from None
        finally:
            future.cancel()  # after Ctrl-C, the request must not be repeated in the background

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop):  # its end cancels the other calls
            self._loop.run_forever()
