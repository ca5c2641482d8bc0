"""Sessions, trees, batches and resources."""

import pytest
from conftest import until

import tenure
from tenure import Cause, LeaseSpec, Loss, State
from tenure._reasons import of_refusal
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


def test_a_resource_is_held_even_if_no_holder_is_named(client):
    client.put("r/1", "a holder without a lease")
    with pytest.raises(tenure.ResourceHeld, match="resource r is held"):
        client.grant(LeaseSpec(resource="r"))


@pytest.mark.parametrize(
    ("reason", "message", "kind"),
    [
        ("RESOURCE_HELD", "other words", tenure.ResourceHeld),
        ("A_LATER_REASON", "resource r is closed", tenure.Refused),
        ("", "resource r is held", tenure.ResourceHeld),
        ("", "parent lease 1 is 64 levels below its root", tenure.Refused),
        ("CLAIM_EXISTS", "key permission denied/1 already exists", tenure.Refused),
    ],
)
def test_the_message_of_a_refusal_counts_only_without_a_reason(reason, message, kind):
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
