"""Sessions, trees, batches and resources."""

import queue

import pytest
from conftest import until

import tenure
from tenure import Cause, Compare, LeaseSpec, Loss, Put, State
from tenure._leases.lease import Adaptation
from tenure._net.reasons import of_refusal
from tenure._wire.leases import Refusal


def test_a_revoke_is_reported_with_its_reason(client, server):
    session = client.session(9)
    assert not session.wait_lost(0)
    server.cli("lease", "revoke", hex(session.id), "--reason", "moved")
    assert session.wait_lost()
    assert (session.state, session.remaining) == (State.LOST, 0)
    assert session.explain() == Loss(Cause.REVOKED, "moved")
    with pytest.raises(tenure.LockLost):
        session.lock("a")


def test_a_tree_ends_with_its_root(client):
    root = client.session(60)
    child = client.grant(LeaseSpec(None, parent=root, keys={"child": ""}))
    leaf = client.grant(LeaseSpec(600, parent=child, keys={"leaf": ""}))
    assert 0 < leaf.remaining < 60 and leaf.state is State.HELD
    assert client.get("leaf").lease == leaf.id
    root.close()
    assert child.loss and leaf.loss and client.get_prefix("") == []


def test_a_lifetime_ends_a_lease(client):
    session = client.grant(LeaseSpec(60, lifetime=5))
    session.wait_lost()
    until(lambda: session.explain().cause is Cause.LIFETIME_OVER)


def test_a_batch_reports_each_refusal(client):
    first, second, third = client.grant_many([LeaseSpec(9, "me", resource="r"), LeaseSpec(resource="r"), LeaseSpec()])
    assert isinstance(second, tenure.ResourceHeld) and "held by me" in str(second)
    assert first.token == client.leader("r").create_revision and third.token is None
    client.delete("r/", prefix=True)
    first.wait_lost()
    assert first.loss.cause is Cause.UNCLAIMED


def test_data_below_a_resource_does_not_hold_it(client):
    client.put("r/1", "paid")
    client.grant(LeaseSpec(resource="r"))
    with pytest.raises(tenure.ResourceHeld, match="resource r is held"):
        client.grant(LeaseSpec(resource="r"))


@pytest.mark.parametrize(
    ("reason", "message", "kind"),
    [
        ("RESOURCE_HELD", "other words", tenure.ResourceHeld),
        ("A_LATER_REASON", "resource r is closed", tenure.Refused),
        ("CLAIM_EXISTS", "key permission denied/1 already exists", tenure.Refused),
    ],
)
def test_the_reason_of_a_refusal_counts_and_not_its_message(reason, message, kind):
    assert type(of_refusal(Refusal(code=9, reason=reason, message=message))) is kind


def test_more_leases_than_fit_into_one_request_are_renewed_and_revoked(client):
    sessions = client.grant_many(LeaseSpec(12, keys={f"many/{n}": ""}) for n in range(10_050))
    deadlines = [session._lease.deadline for session in sessions]
    until(lambda: all(session._lease.deadline > old for session, old in zip(sessions, deadlines, strict=True)))
    assert len(client.get_prefix("many/")) == 10_050
    client.revoke(sessions)
    assert client.get_prefix("many/") == []


def test_closing_a_client_revokes_its_sessions(client, server):
    with server.client() as other:
        lock = other.session(600).lock("a")
    assert lock.loss.cause is Cause.RELEASED and client.leader("a") is None
    with pytest.raises(tenure.Closed):
        other.get("a")
    with pytest.raises(tenure.LockLost):
        lock.release()


def test_only_the_secret_renews_a_holder_only_lease(client, server):
    session = client.grant(LeaseSpec(60, holder_only=True))
    assert server.cli("lease", "keepalive", hex(session.id), "--once", check=False).returncode
    assert len(session.secret) >= 16 and client.session().secret is None
    session.set_ttl(600)
    assert session.ttl == 600 and session.remaining > 60 and session.state is State.HELD
    session.close()
    assert "released" in server.cli("lease", "explain", hex(session.id)).stdout


def test_renewals_keep_a_changed_ttl(client):
    session = client.session(3)
    session.set_ttl(4)
    deadline = session._lease.deadline
    until(lambda: session._lease.deadline > deadline)
    assert session.ttl == client.leases(ids=[session.id])[0].ttl == 4


def test_a_holder_notices_that_someone_has_shortened_its_ttl(client, server):
    session = client.session(9)
    server.cli("lease", "keepalive", hex(session.id), "--once", "--ttl", "8s")
    until(lambda: session.ttl == 8)


def test_an_adaptive_ttl_moves_into_its_limits(client):
    session = client.grant(LeaseSpec(3, adapt=(20, 30)))
    until(lambda: session.ttl >= 20)
    assert client.leases(ids=[session.id])[0].ttl == session.ttl


def test_an_adaptive_ttl_shrinks_slowly_and_grows_at_once():
    adaptation, ttls = Adaptation(2, 30, 12), [12]
    for _ in range(30):
        ttls.append(adaptation.next_ttl(ttls[-1], 0.01))
    assert ttls[1] == 12 and ttls == sorted(ttls, reverse=True) and ttls[-1] < 2.7
    assert adaptation.next_ttl(ttls[-1], 3) == 18 and adaptation.next_ttl(18, 100) == 30


def test_a_transaction_on_a_lease_needs_the_lease(client, server):
    session = client.session(600)
    assert session.txn(when=[Compare.lease_active(session.id, 300)], then=[Put("k", "1")]).succeeded
    assert not client.txn(when=[Compare.lease_active(session.id, 601)]).succeeded
    server.cli("lease", "revoke", hex(session.id))
    with pytest.raises(tenure.LeaseLost):
        session.txn(then=[Put("k", "2")])
    assert client.get("k").value == b"1" and session.loss


def test_keys_with_a_ttl_and_detached_leases_outlive_the_client(client, server):
    with server.client() as other:
        assert other.put("long", "v", ttl=600) == client.get("long").mod_revision
        other.put("short", "v", ttl=0.1)
        with other.grant(LeaseSpec(600, keys={"detached": ""})) as session:
            assert session.detach() == session.id and session.loss
    until(lambda: client.get("short") is None)
    assert [lease.ttl for lease in client.leases(key_prefix="long")] == [600]
    assert client.get("detached").lease == session.id


def test_leases_are_listed_and_watched(client):
    with client.watch_leases(key_prefix="w/") as watch:
        session = client.grant(LeaseSpec(60, "lister", keys={"w/1": ""}, resource="r"))
        (listed,) = client.leases(holder="lister", keys=True)
        assert (listed.id, listed.state, listed.end) == (session.id, tenure.LeaseState.ACTIVE, None)
        assert b"w/1" in listed.keys and listed.claims == [tenure.ClaimInfo(b"r", session.token, 0)]
        assert [lease.id for lease in next(watch).leases] == [session.id]
        session.close("done")
        assert next(watch).leases[0].end == Loss(Cause.REVOKED, "done")
    assert list(watch) == []
    assert client.leases(ids=[session.id], ended=True)[0].state is tenure.LeaseState.REVOKED


@pytest.mark.parametrize("watches_max", [0, 1000])
def test_a_child_without_a_ttl_learns_of_its_loss_and_is_removed(client, server, monkeypatch, watches_max):
    monkeypatch.setattr("tenure._leases.monitor.WATCHES_MAX", watches_max)
    parent = client.session(600)
    broken, revoked, kept = client.grant_many(
        [LeaseSpec(None, parent=parent, resource="r", keys={"k": ""}), *[LeaseSpec(None, parent=parent)] * 2]
    )
    server.cli("lock", "break", "r")
    server.cli("lease", "revoke", hex(revoked.id))
    assert broken.wait_lost() and revoked.wait_lost() and not kept.loss
    until(lambda: client.get("k") is None)
    assert (broken.explain().cause, revoked.explain().cause) == (Cause.UNCLAIMED, Cause.REVOKED)


def test_callbacks_report_losses_but_not_releases(client, server, caplog):
    session, losses = client.session(600), queue.SimpleQueue()
    with session.lock("a") as released:
        released.on_lost(losses.put)
    lock = session.lock("a")
    # It may call the client.
    lock.on_lost(lambda loss: losses.put((loss.cause, client.get("k"))))
    client.delete(lock.key)
    assert losses.get() == (Cause.UNCLAIMED, None) and losses.empty()
    until(lambda: "lost the lock 'a'" in caplog.text)
