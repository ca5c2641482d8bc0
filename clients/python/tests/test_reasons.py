"""Errors that the servers of the other tests do not send."""

from tenure import errors
from tenure._net.http2 import Status
from tenure._net.reasons import of_status

RESOURCE_EXHAUSTED = 8


def test_a_lack_of_memory_is_neither_repeated_nor_a_full_store():
    status = Status(RESOURCE_EXHAUSTED, "tenure: not enough memory for the response")
    assert type(of_status("n1:2379", status, has_login=False)) is errors.Refused
