"""Members that hang or restart, requests that arrive late, a full store, TLS and logins."""

import asyncio
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from conftest import BIN, TIMEOUT, Cluster, until
from ports import free_address
from test_locks import run

import tenure
from tenure import Cause, State
from tenure._locks.claim import Claim
from tenure._net.member import Member
from tenure._runtime.limiter import Limiter


def test_a_hung_member_costs_no_lease_and_stalls_no_waiter(tmp_path):
    with Cluster(tmp_path, 3) as cluster, cluster.client() as client, ThreadPoolExecutor() as pool:
        with cluster.client() as other:
            lock = client.session(12).lock("a")
            watch = other.watch("k")
            waiter = pool.submit(other.session(600).lock, "a")
            until(lambda: len(client.get_prefix("a/")) == 2)
            cluster.pause(cluster.addresses.index(other._core.cluster.current.endpoint))
            deadline = lock._lease.deadline
            until(lambda: lock._lease.deadline > deadline + 1)
            lock.put("k", "v")
            lock.release()
            with waiter.result() as successor:
                assert successor.token > lock.token
            assert next(watch).kv.value == b"v"


def test_a_member_that_answers_without_current_data_gets_no_write(tmp_path, without_write_ids):
    with Cluster(tmp_path, 3) as cluster, cluster.client(timeout=2) as client:
        cluster.pause(1)
        cluster.pause(2)
        with pytest.raises(tenure.Unavailable, match="no member answered"):
            client.put("k", "v")


def test_a_watch_opens_while_no_member_answers_probes_in_time(tmp_path, monkeypatch):
    with Cluster(tmp_path, 3) as cluster, cluster.client() as client:
        client.put("k", "v")
        monkeypatch.setattr("tenure._net.cluster._read_current", lambda _: asyncio.Event().wait())
        with client.watch("k", start_revision=1) as watch:
            assert next(watch).kv.value == b"v"


def test_without_answers_a_session_is_at_risk_and_then_lost_for_good(tmp_path):
    with Cluster(tmp_path) as cluster, cluster.client() as client:
        cache = client.cache("k", max_age=0.5)
        session, risks = client.session(3), []
        session.on_at_risk(lambda: risks.append(None))
        cluster.pause()
        assert session.wait_at_risk() and session.remaining <= 1
        assert session.wait_lost() and session.loss.cause is Cause.UNANSWERED
        client._core.cluster.timeout = 0.1
        with pytest.raises(tenure.Unavailable):
            cache.get("k")
        client._core.cluster.timeout = 60
        cluster.resume()
        until(lambda: session.explain().cause is Cause.EXPIRED)
        assert session.state is State.LOST and cache.get("k") is None and len(risks) == 1


def test_the_log_names_a_lock_that_an_outage_has_cost(tmp_path, caplog):
    with Cluster(tmp_path) as cluster, cluster.client() as client:
        session = client.session(3)
        session.lock("released").release()
        session.lock("a")
        cluster.pause()
        until(lambda: "lost the lock 'a': no renewal was answered" in caplog.text)
        cluster.resume()
    assert "'released'" not in caplog.text


@pytest.mark.parametrize(("count", "ttl", "interval"), [(1, 4.5, 0.6), (2, 4.5, 0.6), (2, 3, 0.2), (2, 60, 20)])
def test_renewals_leave_time_for_a_failover(monkeypatch, count, ttl, interval):
    with tenure.Client([free_address() for _ in range(count)]) as client:
        renewer = client._core.leases.renewer
        with monkeypatch.context() as patch:
            patch.setattr(client._runner.loop, "call_at", lambda *_: None)
            renewer._schedule([SimpleNamespace()], 100, ttl)
        (due,) = renewer._due
        assert 0.84 * interval < due - 100 < 1.001 * interval


def test_an_unreachable_cluster_is_named():
    endpoint = free_address()
    with tenure.Client(endpoint, timeout=0.1) as client:
        for call in client.session, lambda: client.put("k", "v"), lambda: client.watch("k"), lambda: client.cache("k"):
            with pytest.raises(tenure.Unavailable, match=f"Check the endpoints.*{endpoint}"):
                call()


def test_a_write_without_an_answer_is_not_repeated(client, monkeypatch, without_write_ids):
    call = Member.call

    async def lose_answer(member, method, request, kind, **options):
        response = await call(member, method, request, kind, **options)
        if request.success and request.success[0].HasField("request_put"):
            raise tenure.Unavailable("lost")
        return response

    monkeypatch.setattr(Member, "call", lose_answer)
    with pytest.raises(tenure.OutcomeUnknown):
        client.put("k", "v")
    assert client.get("k").version == 1


def test_a_request_that_enters_the_queue_after_the_release_is_undone(client, monkeypatch):
    session, call, late = client.session(600), Member.call, []

    async def delay_first(*arguments):
        if not late:
            late.append(arguments)
            raise tenure.Unavailable("no answer")
        return await call(*arguments)

    monkeypatch.setattr(Member, "call", delay_first)
    session.lock("a").release()
    assert asyncio.run_coroutine_threadsafe(call(*late[0]), client._runner.loop).result().succeeded
    until(lambda: client.leader("a") is None)
    # The search for such keys goes on, and is no reason for a timeout.
    for _ in range(20):
        session.lock("a", timeout=0).release()


def test_many_lost_requests_to_enter_need_few_watches(client, monkeypatch):
    session, call, late = client.session(600), Member.call, {}

    async def delay_first(member, method, request, kind):
        key = method.endswith("/Txn") and request.success and request.success[0].request_put.key
        if key and key not in late:
            late[key] = member, method, request, kind
            raise tenure.Unavailable("no answer")
        return await call(member, method, request, kind)

    names = [f"a{n}" for n in range(20)]
    with monkeypatch.context() as patch:
        patch.setattr(Member, "call", delay_first)
        for name in names:
            session.lock(name).release()
    until(lambda: (feed := client._core.watches._feed) and len(feed._receivers) == 16)
    with session.lock(names.pop()):
        for _ in range(2):
            for arguments in list(late.values())[:-1]:
                assert asyncio.run_coroutine_threadsafe(call(*arguments), client._runner.loop).result().succeeded
            until(lambda: not any(map(client.leader, names)))
    session.close()
    until(lambda: not client._core.locks._local_queues._polled and not client._core.locks._local_queues.watch_count)


def delay_first_grant(monkeypatch):
    """Returns a function that delivers it."""
    call, late = Member.call, []

    async def delay(member, method, *arguments, **options):
        if method.endswith("/Grant") and not late:
            late.extend((member, method, *arguments))
            raise tenure.Unavailable("no answer")
        return await call(member, method, *arguments, **options)

    monkeypatch.setattr(Member, "call", delay)
    return lambda: asyncio.run_coroutine_threadsafe(call(*late), late[0].runner.loop).result()


def test_a_child_that_is_granted_after_its_revoke_is_revoked_again(client, monkeypatch):
    session, deliver = client.session(600), delay_first_grant(monkeypatch)
    client.grant(tenure.LeaseSpec(None, parent=session, resource="a")).close()
    assert deliver().results[0].lease.claims
    until(lambda: client.leader("a") is None)


def test_an_expiring_key_without_an_answer_is_written_once(client, monkeypatch, revoke_leftovers):
    delay_first_grant(monkeypatch)
    client.put("k", "v", ttl=60)
    assert client.get("k").version == 1


def test_cancelled_grants_that_wait_for_their_turn_are_never_sent(client, server):
    async def scenario(aio):
        core = aio._core
        core.cluster.for_leases = Limiter(0)
        granting = asyncio.create_task(aio.session())
        await asyncio.to_thread(until, lambda: core.leases.revoker.unsettled)
        granting.cancel()
        await asyncio.to_thread(until, lambda: not core.leases.revoker.unsettled and not core.leases._granting)

    run(server, scenario)


def test_cancelled_grants_need_no_later_checks_if_the_cluster_answers(client):
    async def scenario():
        for turn_count in range(12):
            granting = asyncio.create_task(core.session(tenure.LeaseSpec(None, parent=session)))
            for _ in range(turn_count):
                await asyncio.sleep(0)
            granting.cancel()
            await asyncio.wait([granting])

    core, session = client._core, client.session(600)
    core.runner.block(scenario())
    until(lambda: not core.leases._granting)
    assert not core.leases._orphans._children


def test_a_grant_during_the_close_of_its_client_fails_and_leaves_nothing(client, server, monkeypatch):
    call, is_sent, is_revoked = Member.call, threading.Event(), asyncio.Event()

    async def overtake(member, method, *arguments, **options):
        if method.endswith("/Grant"):
            is_sent.set()
            await is_revoked.wait()
        response = await call(member, method, *arguments, **options)
        if method.endswith("/Revoke"):
            is_revoked.set()
        return response

    monkeypatch.setattr(Member, "call", overtake)
    with ThreadPoolExecutor() as pool, server.client() as other:
        granting = pool.submit(other.grant, tenure.LeaseSpec(600, resource="a"))
        assert is_sent.wait(TIMEOUT)
    assert isinstance(granting.exception(), tenure.Closed) and client.leader("a") is None


def test_refused_releases_and_revokes_are_repeated(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.cli("user", "add", "root:secret", "--role", "root")
        cluster.cli("role", "add", "shop")
        cluster.cli("role", "grant-permission", "shop", "readwrite", "shop/", "--prefix")
        cluster.cli("user", "add", "shop:secret", "--role", "shop")
        cluster.cli("auth", "enable")
        with cluster.client(user="shop", password="secret") as client:
            session = client.session(600)
            lock, child = session.lock("shop/a"), client.grant(tenure.LeaseSpec(None, None, session, resource="shop/b"))
            cluster.cli("--user=root:secret", "user", "revoke-role", "shop", "shop")
            for give_up in lock.release, child.close:
                with pytest.raises(tenure.PermissionDenied):
                    give_up()
            cluster.cli("--user=root:secret", "user", "grant-role", "shop", "shop")
            until(lambda: not client.get_prefix("shop/"))


def test_a_cache_notices_a_server_that_has_started_again_with_other_data(tmp_path):
    with Cluster(tmp_path) as cluster, cluster.client() as client:
        client.put("c/k", "old")
        cache, may_go_on = client.cache("c/"), threading.Event()
        until(lambda: cache._mirror._watch.start_count)
        client._runner.post(may_go_on.wait, TIMEOUT)
        cluster.stop()
        shutil.rmtree(cluster.data_dir(cluster.members[0]))
        cluster.start()
        cluster.cli("put", "c/k", "new")
        cluster.cli("put", "other", "v")
        may_go_on.set()
        until(lambda: cache.get("c/k").value == b"new")


def test_a_read_without_an_answer_does_not_hide_that_the_lock_was_broken(client, monkeypatch):
    call, delete, lost = Member.call, Claim._delete, []

    async def lose_first(*arguments):
        if not lost:
            lost.append(arguments)
            raise tenure.Unavailable("no answer")
        return await call(*arguments)

    async def read_and_delete(claim, *arguments):
        await claim._send(claim._guarded([]))
        return await delete(claim, *arguments)

    monkeypatch.setattr(Claim, "_watch_key", lambda *_: asyncio.sleep(0))
    lock = client.session(600).lock("a")
    client.delete(lock.key)
    monkeypatch.setattr(Member, "call", lose_first)
    monkeypatch.setattr(Claim, "_delete", read_and_delete)
    with pytest.raises(tenure.LockLost):
        lock.release()


def test_a_full_store_keeps_locks_and_releases_them(tmp_path):
    with Cluster(tmp_path, flags=["--quota-backend-bytes=1000000"]) as cluster, cluster.client() as client:
        session = client.session(6)
        with session.lock("a"):
            with pytest.raises(tenure.StoreFull, match="Delete keys and compact"):
                for number in range(4):
                    client.put(f"big{number}", bytes(300_000))
            with pytest.raises(tenure.StoreFull):
                session.lock("b")
            deadline = session._lease.deadline
            until(lambda: session._lease.deadline > deadline)
        assert client.leader("a") is None and client.delete("big0") == 1


def test_a_claim_is_watched_again_after_a_failed_login(tmp_path, monkeypatch):
    convert, errors = Member.error, []

    def record(*arguments):
        errors.append(convert(*arguments))
        return errors[-1]

    monkeypatch.setattr(Member, "error", record)
    with Cluster(tmp_path) as cluster, cluster.client() as client:
        # No renewal is due during the test.
        lease = client.grant(tenure.LeaseSpec(3600, resource="r"))
        cluster.cli("user", "add", "root:secret", "--role", "root")
        cluster.cli("auth", "enable")
        until(lambda: any(isinstance(error, tenure.LoginFailed) for error in errors))
        cluster.cli("--user=root:secret", "auth", "disable")
        client.delete("r/", prefix=True)
        assert until(lambda: lease.loss).cause is Cause.UNCLAIMED


def test_a_limited_user_with_tls(tmp_path):
    subprocess.run([BIN, "cert", "init", "n0=127.0.0.1", "--client", "root"], cwd=tmp_path, check=True)
    ca, cert, key, own_cert, own_key = (
        next(tmp_path.rglob(name)) for name in ("ca.pem", "n0.pem", "n0.key", "root.pem", "root.key")
    )
    flags = [f"--cert-file={cert}", f"--key-file={key}", f"--trusted-ca-file={ca}"]
    tls = tenure.Tls(ca, own_cert, own_key)
    with Cluster(tmp_path, 1, flags, "https", [f"--cacert={ca}", f"--cert={own_cert}", f"--key={own_key}"]) as cluster:
        cluster.cli("user", "add", "root", "--no-password", "--role", "root")
        cluster.cli("role", "add", "shop")
        cluster.cli("role", "grant-permission", "shop", "readwrite", "shop/", "--prefix")
        cluster.cli("user", "add", "shop:secret", "--role", "shop")
        cluster.cli("auth", "enable")
        with cluster.client(tls=tls, user="shop", password="wrong") as client, pytest.raises(tenure.LoginFailed):
            client.session()
        with cluster.client(1, tls=tenure.Tls(ca)) as client, pytest.raises(tenure.Unavailable, match="TLS"):
            client.get("shop/k")
        with cluster.client(tls=tls, user="shop", password="secret") as client:
            session, watch, cache = client.session(60), client.watch("shop/k"), client.cache("shop/")
            for call in client.get, client.watch, client.cache, session.lock:
                with pytest.raises(tenure.PermissionDenied, match="tenure role allow"):
                    call("other")
            with session.lock("shop/lock") as lock:
                # Both make the token of the login invalid.
                cluster.cli("user", "add", "other:secret")
                cluster.restart()
                assert client.get("shop/k") is None
                lock.put("shop/k", "v")
            assert next(watch).kv == until(lambda: cache.get("shop/k"))
