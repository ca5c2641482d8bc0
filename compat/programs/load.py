"""Sends HTTP requests in the background, without retries, and records the result of each."""

import contextlib
import http.client
import threading
import time
from dataclasses import dataclass

from waiting import DEADLINE_SECONDS, wait_for

PAUSE_SECONDS = 0.005


@dataclass(frozen=True)
class Result:
    ended: float
    is_ok: bool
    # The body of the response, or the error.
    text: str


class Load:
    """Runs for the duration of a `with` block."""

    def __init__(self, port: int, connection_count: int = 1) -> None:
        self.results: list[Result] = []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._send, args=[port]) for _ in range(connection_count)]

    def __enter__(self) -> Load:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def failures(self) -> list[Result]:
        return [result for result in self.results if not result.is_ok]

    def next_texts(self, count: int) -> list[str]:
        start = len(self.results)
        wait_for(f"{count} responses", lambda: len(self.results) >= start + count)
        return [result.text for result in self.results[start : start + count]]

    def wait_for_only(self, *texts: object) -> None:
        """Waits until a series of responses has all these texts, and no other."""
        wait_for(f"the responses {texts}", lambda: set(self.next_texts(20)) == set(map(str, texts)))

    def _send(self, port: int) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_SECONDS)) as connection:
            while not self._stop.wait(PAUSE_SECONDS):
                try:
                    connection.request("GET", "/")
                    response = connection.getresponse()
                    is_ok, text = response.status == 200, response.read().decode().strip()
                except (OSError, http.client.HTTPException) as error:
                    connection.close()
                    is_ok, text = False, repr(error)
                self.results.append(Result(time.monotonic(), is_ok, text))
