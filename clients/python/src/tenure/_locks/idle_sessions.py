"""Keeps the sessions of released locks for later calls of `Client.lock`. Such a call then needs no grant and no revoke.
A session still serves only one lock at a time, so revoking it ends no other lock.
"""

import asyncio
import weakref
from typing import NamedTuple

from .._leases.grants import GrantSpec, Leases
from .._leases.hold import State
from .._leases.lease import Lease

# An idle session costs a renewal in each third of its TTL. After about this many, a new session would have been cheaper.
IDLE_RENEWALS_MAX = 2
# After a burst of calls, the other sessions are revoked at once.
IDLE_COUNT_MAX = 64


class Terms(NamedTuple):
    ttl_ms: int
    holder: str


class IdleSessions:
    def __init__(self, leases: Leases) -> None:
        self._leases = leases
        # The sessions that may become idle.
        self._terms: weakref.WeakKeyDictionary[Lease, Terms] = weakref.WeakKeyDictionary()
        # Each has the timer that revokes it. The newest is last.
        self._idle: dict[Lease, asyncio.TimerHandle] = {}

    def take(self, grant_spec: GrantSpec) -> Lease | None:
        wanted = _terms_of(grant_spec)
        for session in reversed(self._idle):
            if self._terms.get(session) == wanted and session.state() is State.HELD:
                self._idle.pop(session).cancel()
                return session
        return None

    def allow(self, session: Lease, grant_spec: GrantSpec) -> None:
        self._terms[session] = _terms_of(grant_spec)

    def forbid(self, session: Lease) -> None:
        """For a session that must end with its lock, for example because it has a child."""
        self._terms.pop(session, None)

    def keep_or_revoke(self, session: Lease) -> None:
        """The session must have no claim, and no request that could still create one."""
        if session in self._terms and len(self._idle) < IDLE_COUNT_MAX:
            idle_time = session.granted_ttl / 3 * IDLE_RENEWALS_MAX
            self._idle[session] = asyncio.get_running_loop().call_later(idle_time, self._revoke, session)
        else:
            self._leases.give_up([session])

    def _revoke(self, session: Lease) -> None:
        del self._idle[session]
        self._leases.give_up([session])


def _terms_of(grant_spec: GrantSpec) -> Terms:
    return Terms(grant_spec.new.ttl_ms, grant_spec.new.holder)
