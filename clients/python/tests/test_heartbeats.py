"""What an idle client sends, and how it moves to its home."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, Cluster, until

import tenure
from tenure import config, services


def test_waiters_and_watches_send_nothing_while_heartbeats_arrive(server, wiretap):
    def sent_count():
        return sum(len(tapped.messages) for tapped in wiretap.calls())

    def is_silent_for_longer_than_any_poll_pauses():
        before = sent_count()
        time.sleep(6)
        return sent_count() == before

    with server.client() as client, server.client() as other, ThreadPoolExecutor() as pool:
        lock, watch = client.lock("idle", ttl=3600), client.watch("idle-key")
        waiter = pool.submit(other.lock, "idle", ttl=3600)
        try:
            until(is_silent_for_longer_than_any_poll_pauses)
        finally:
            lock.release()
        waiter.result(TIMEOUT).release()
        revision = client.put("idle-key", "v")
        assert next(watch).kv.mod_revision == revision


def test_registrations_and_sets_make_no_calls_while_heartbeats_arrive(server, wiretap):
    def makes_no_call_for_longer_than_any_poll_pauses():
        before = len(wiretap.calls())
        time.sleep(5)
        return len(wiretap.calls()) == before

    server.cli("config", "set", "idle", "port", "1")
    with (
        server.client() as client,
        services.register(client, "idle", "127.0.0.1", 80),
        config.follow(client, "idle") as reader,
    ):
        until(makes_no_call_for_longer_than_any_poll_pauses)
        until(lambda: reader.age < 4)


@pytest.fixture
def hasty_moves(monkeypatch):
    """Each client has the last endpoint as its home, and tries to move with each request."""
    monkeypatch.setattr("tenure._net.home.MOVE_PAUSE", (0, 0))
    monkeypatch.setattr("tenure._net.home._RANDOM.choice", lambda members: members[-1])


def test_a_client_takes_its_watches_home(tmp_path, wiretap, hasty_moves):
    with Cluster(tmp_path, 3) as cluster, cluster.client() as client, ThreadPoolExecutor() as pool:
        event = pool.submit(next, client.watch("k"))
        home = cluster.addresses[-1]
        try:
            until(lambda: any(home in one.endpoint for one in wiretap.calls("Watch/Watch") if one.call.is_open))
        finally:
            revision = client.put("k", "v")
        assert event.result(TIMEOUT).kv.mod_revision == revision


def test_a_variable_turns_the_moves_off(server, hasty_moves, monkeypatch):
    monkeypatch.setenv("TENURE_SPREAD", '"Off"')
    moves = []
    monkeypatch.setattr("tenure._net.home.Home._try_to_move", moves.append)
    with tenure.Client(2 * server.addresses) as client:
        client.get("k")
    assert not moves
