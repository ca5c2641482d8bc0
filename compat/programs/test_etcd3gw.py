"""etcd3gw, OpenStack's client of the JSON gateway, passes the tests that its package contains."""

import importlib
import threading
import time
import unittest
from types import SimpleNamespace

import pytest
from etcd3gw.client import Etcd3Client

from waiting import DEADLINE_SECONDS


# Some of their assertions run in other threads.
@pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning")
def test_etcd3gw_passes_its_own_tests(one_member, monkeypatch):
    # The module reads the address when it is imported. Its default is localhost:2379.
    url = one_member.endpoints
    monkeypatch.setenv("TOOZ_TEST_HTTP_URL", url)
    monkeypatch.setenv("TOOZ_TEST_ETCD_PORT", url.rpartition(":")[2])
    module = importlib.import_module("etcd3gw.tests.test_etcd3gw")
    assert url == module.ETCD_URL and url.endswith(f":{module.ETCD_PORT}")
    watching = wait_for_watches_instead_of_sleeping(module, monkeypatch)

    result = unittest.TestResult()
    for case in unittest.defaultTestLoader.loadTestsFromTestCase(module.TestEtcd3Gateway):
        watching.clear()
        case.setUpClass()
        case.run(result)

    assert result.wasSuccessful(), "\n".join(f"{case}\n{trace}" for case, trace in result.errors + result.failures)
    # They skip themselves if they find no server.
    assert (result.testsRun, result.skipped) == (23, [])


def wait_for_watches_instead_of_sleeping(module, monkeypatch):
    """The tests sleep until their watch probably exists, which can fail on a busy machine. Returns the event that replaces it."""
    watching = threading.Event()
    watch = Etcd3Client.watch

    def watch_and_tell(*args, **kwargs):
        events = watch(*args, **kwargs)
        watching.set()
        return events

    monkeypatch.setattr(Etcd3Client, "watch", watch_and_tell)
    clock = SimpleNamespace(sleep=lambda _: watching.wait(DEADLINE_SECONDS), perf_counter=time.perf_counter)
    monkeypatch.setattr(module, "time", clock)
    return watching
