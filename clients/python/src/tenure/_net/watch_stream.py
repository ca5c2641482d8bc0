"""One stream of watches. It passes each response to its watch, and closes itself if it goes silent."""

import itertools
import math
from collections import deque
from collections.abc import Callable

from .._runtime.clock import now
from .._wire import etcd
from ..errors import Compacted, TenureError, Unavailable
from .cluster import HEARTBEAT_OVERDUE
from .http2 import Code, Status
from .member import Stream
from .reasons import StaleLogin
from .supervisor import QUIET_MAX, RESPONSE_TIMEOUT

# How often quiet watches without heartbeats ask how far they have got. Otherwise, they could not resume after a compaction.
PROGRESS_INTERVAL = 1.0
# A progress request gets no response if a watch starts at a future revision, or from etcd's gRPC proxy.
# So a ping follows after this time: a watch of an empty range, which every server refuses.
PING_AFTER = 1.0
_PING = etcd.WatchCreateRequest(key=b"ping", range_end=b"ping")
FIRST_PING = etcd.WatchRequest(create_request=_PING)

type KeyRange = tuple[bytes, bytes]
type _Receiver = Callable[[etcd.WatchResponse | TenureError], None]


class WatchStream:
    """A stream with the receivers of its watches. Each gets responses, and at last an error."""

    def __init__(
        self,
        stream: Stream[etcd.WatchResponse],
        response_timeout: float,
        on_heartbeat: Callable[[], None],
        *,
        has_pinged: bool,
    ) -> None:
        self.stream = stream
        self.response_timeout = response_timeout
        self.has_gone_silent = False
        # Otherwise, it closes soon after its last watch.
        self.stays_open = False
        self._receivers: dict[int, _Receiver] = {}
        self._want_progress: set[int] = set()
        self._ids = itertools.count(1)
        # etcd's gRPC proxy chooses its own IDs, and confirms in any order. So it gets one request at a time.
        self._accepts_ids = False
        self._unsent: dict[int, etcd.WatchCreateRequest] = {}
        # Servers confirm new watches in order. A refusal has no ID.
        self._unconfirmed: deque[int] = deque()
        # The server's ID for each confirmed watch, and the inverse.
        self._server_ids: dict[int, int] = {}
        self._own_ids: dict[int, int] = {}
        self._used_at = self._asked_at = self._unconfirmed_since = now()
        # When the first progress request was sent that needs a ping if no message follows.
        self._suspected_at: float | None = None
        self._reports_progress = False
        self._on_heartbeat, self._heartbeat_at = on_heartbeat, -math.inf
        self._ping_id = 0
        if has_pinged:
            self._ping_id = next(self._ids)
            self._unconfirmed.append(self._ping_id)
        stream.listen(self._receive)

    def add(self, key_range: KeyRange, start: int, receiver: _Receiver, *, wants_progress: bool) -> int:
        watch_id = next(self._ids)
        if not self.stream.is_open:
            receiver(Unavailable("the stream was closed"))
            return watch_id
        self._receivers[watch_id], self._reports_progress = receiver, False
        if wants_progress:
            self._want_progress.add(watch_id)
        request = etcd.WatchCreateRequest(
            key=key_range[0], range_end=key_range[1], start_revision=start, watch_id=watch_id
        )
        self._unsent[watch_id] = request
        self._send_unsent()
        return watch_id

    def _send_unsent(self) -> None:
        while self._unsent and (self._accepts_ids or not self._unconfirmed):
            watch_id = next(iter(self._unsent))
            if not self._unconfirmed:
                self._unconfirmed_since = now()
            self._unconfirmed.append(watch_id)
            self._send(etcd.WatchRequest(create_request=self._unsent.pop(watch_id)))

    def _send(self, request: etcd.WatchRequest) -> None:
        """The time asks for heartbeats."""
        request.client_clock_ms = max(int(now() * 1000), 1)
        self.stream.send(request)

    def remove(self, watch_id: int, error: TenureError) -> None:
        if receiver := self._receivers.pop(watch_id, None):
            self._want_progress.discard(watch_id)
            self._used_at = now()
            self._unsent.pop(watch_id, None)
            self._send_cancel(watch_id)
            receiver(error)

    def _send_cancel(self, watch_id: int) -> None:
        if (server_id := self._server_ids.pop(watch_id, None)) is not None:
            del self._own_ids[server_id]
            self.stream.send(etcd.WatchRequest(cancel_request=etcd.WatchCancelRequest(watch_id=server_id)))

    def demand_progress(self, since: float) -> None:
        """Asks for the progress, and for any message if none has arrived since this time."""
        self._suspect()
        if not self._reports_progress and self.stream.call.heard_at < since:
            self._ping()

    def _suspect(self) -> None:
        self._suspected_at = self._suspected_at or now()
        self._request_progress()

    def _ping(self) -> None:
        """It is queued like a watch, so that its refusal is not taken for that of another."""
        if not self._unconfirmed:
            self._ping_id = next(self._ids)
            self._unsent[self._ping_id] = _PING
            self._send_unsent()

    def _request_progress(self) -> None:
        self._asked_at = now()
        self._send(etcd.WatchRequest(progress_request=etcd.WatchProgressRequest()))

    def tick(self) -> None:
        if not self._receivers and not self.stays_open and now() > self._used_at + PROGRESS_INTERVAL:
            self.stream.close()
        elif self._unconfirmed and self.stream.is_silent(self._unconfirmed_since, self.response_timeout):
            self.has_gone_silent = True
            self.stream.close()
        elif self._suspected_at:
            if now() >= self._suspected_at + PING_AFTER:
                self._ping()
        elif not self._unconfirmed and now() >= self.stream.call.heard_at + QUIET_MAX:
            self._suspect()
        elif self._want_progress and now() > self._progress_due():
            self._request_progress()

    def _progress_due(self) -> float:
        return max(self._asked_at + PROGRESS_INTERVAL, self._heartbeat_at + HEARTBEAT_OVERDUE)

    def _receive(self, response: etcd.WatchResponse | TenureError) -> None:
        self._suspected_at = None
        if isinstance(response, TenureError):
            for watch_id in list(self._receivers):
                self.remove(watch_id, response)
            return
        if response.created:
            targets = [self._confirm(response)] if self._unconfirmed else []
            if targets == [self._ping_id]:
                # It shows that the stream works, but not how far its watches have got.
                targets, response = self._progress_targets(), etcd.WatchResponse()
            else:
                self.response_timeout = RESPONSE_TIMEOUT
        elif response.watch_id == -1:
            targets, self._reports_progress = self._progress_targets(), True
            if response.HasField("heartbeat"):
                self._heartbeat_at = now()
                self._on_heartbeat()
        else:
            targets = [self._own_ids[response.watch_id]] if response.watch_id in self._own_ids else []
        for watch_id in targets:
            if watch_id not in self._receivers:
                continue
            if response.canceled or response.compact_revision:
                self._cancel(watch_id, response)
            else:
                self._receivers[watch_id](response)

    def _progress_targets(self) -> list[int]:
        return list(self._want_progress.intersection(self._server_ids))

    def _confirm(self, response: etcd.WatchResponse) -> int:
        watch_id = self._unconfirmed.popleft()
        if not response.canceled:
            self._server_ids[watch_id], self._own_ids[response.watch_id] = response.watch_id, watch_id
            self._accepts_ids = response.watch_id == watch_id
            if watch_id not in self._receivers:
                self._send_cancel(watch_id)
        self._send_unsent()
        return watch_id

    def _cancel(self, watch_id: int, response: etcd.WatchResponse) -> None:
        error = self.stream.error(Status(Code.ABORTED, response.cancel_reason))
        if revision := response.compact_revision:
            error = Compacted(f"the history before revision {revision} is compacted. Read the keys and watch again.")
        if isinstance(error, StaleLogin):
            self.stream.close(error)
        self.remove(watch_id, error)
