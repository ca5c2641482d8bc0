"""The public types for keys and transactions, and their conversion to and from etcd's messages."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal

from . import _arguments as arguments
from ._arguments import Text
from ._wire import etcd
from .errors import InvalidArgument

type Operator = Literal["==", "!=", "<", ">"]
_OPERATORS = {"==": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}


@dataclass(frozen=True)
class KeyValue:
    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


def key_value(kv: etcd.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


class Compare:
    """A condition of a transaction. A missing key has the version and the revisions 0, and fails all tests of its value."""

    def __init__(self, key: Text, operator: Operator, target: str, **operand: Any) -> None:
        if operator not in _OPERATORS:
            raise InvalidArgument(f"the operator must be one of {', '.join(_OPERATORS)}, not {operator!r}")
        self._wire = etcd.Compare(key=arguments.key(key), result=_OPERATORS[operator], target=target, **operand)

    @staticmethod
    def value(key: Text, operator: Operator, value: Text) -> Compare:
        return Compare(key, operator, "VALUE", value=arguments.data("a value", value))

    @staticmethod
    def version(key: Text, operator: Operator, version: int) -> Compare:
        return Compare(key, operator, "VERSION", version=arguments.number("a version", version))

    @staticmethod
    def create_revision(key: Text, operator: Operator, revision: int) -> Compare:
        return Compare(key, operator, "CREATE", create_revision=arguments.number("a revision", revision))

    @staticmethod
    def mod_revision(key: Text, operator: Operator, revision: int) -> Compare:
        return Compare(key, operator, "MOD", mod_revision=arguments.number("a revision", revision))

    @staticmethod
    def lease_active(lease: int, at_least: float = 0) -> Compare:
        """The lease with this ID is active, and has more than `at_least` seconds left. Never holds on etcd."""
        key = b"\0lease/%016x" % (arguments.lease_id(lease) % 2**64)
        return Compare.version(key, ">", arguments.milliseconds("at_least", at_least))


class Operation:
    """A step of a transaction: `Get`, `Put` or `Delete`."""

    _wire: etcd.RequestOp


class Get(Operation):
    """Reads a key, or all keys with a prefix. A limit of 0 is none, and the revision 0 is the current one."""

    def __init__(self, key: Text, *, prefix: bool = False, limit: int = 0, revision: int = 0) -> None:
        start, end = arguments.key_range(key, prefix)
        limit, revision = arguments.number("limit", limit), arguments.number("revision", revision)
        read = etcd.RangeRequest(key=start, range_end=end, limit=limit, revision=revision)
        self._wire = etcd.RequestOp(request_range=read)


class Put(Operation):
    """Writes a key. With the ID of a session as `lease`, the key is deleted when the session ends.

    With `keep_lease`, the key must exist, and stays on its lease.
    """

    def __init__(self, key: Text, value: Text, *, lease: int = 0, keep_lease: bool = False) -> None:
        put = etcd.PutRequest(key=arguments.key(key), value=arguments.data("a value", value))
        put.lease, put.ignore_lease = arguments.lease_id(lease), bool(keep_lease)
        self._wire = etcd.RequestOp(request_put=put)


class Delete(Operation):
    """Deletes a key, or all keys with a prefix."""

    def __init__(self, key: Text, *, prefix: bool = False) -> None:
        start, end = arguments.key_range(key, prefix)
        self._wire = etcd.RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=start, range_end=end))


@dataclass(frozen=True)
class TxnResult:
    """`reads` has the keys of each `Get` that ran, in order. `deleted` counts the keys of all `Delete`s."""

    succeeded: bool
    revision: int
    reads: list[list[KeyValue]]
    deleted: int


def txn(when: Sequence[Compare], then: Sequence[Operation], otherwise: Sequence[Operation] = ()) -> etcd.TxnRequest:
    for what, items, kind in ("when", when, Compare), ("then", then, Operation), ("otherwise", otherwise, Operation):
        if not isinstance(items, Sequence) or not all(isinstance(item, kind) for item in items):
            raise InvalidArgument(
                f"`{what}` must be a list of {'Compare' if kind is Compare else 'Get, Put or Delete'}"
            )
    return etcd.TxnRequest(
        compare=[compare._wire for compare in when],
        success=[operation._wire for operation in then],
        failure=[operation._wire for operation in otherwise],
    )


def claim_key(name: bytes, lease: int) -> bytes:
    return b"%s/%x" % (name, lease)


def deletion(key: bytes, token: int) -> etcd.TxnRequest:
    """The deletion of a claim always names its token. If it arrives late, it then cannot delete a later claim."""
    return txn([Compare.create_revision(key, "==", token)], [Delete(key)])


def only_reads(request: etcd.TxnRequest) -> bool:
    return all(
        only_reads(step.request_txn) if step.HasField("request_txn") else step.HasField("request_range")
        for step in (*request.success, *request.failure)
    )


def result(response: etcd.TxnResponse, revision: int) -> TxnResult:
    steps = response.responses
    reads = [[key_value(kv) for kv in step.response_range.kvs] for step in steps if step.HasField("response_range")]
    return TxnResult(response.succeeded, revision, reads, sum(step.response_delete_range.deleted for step in steps))
