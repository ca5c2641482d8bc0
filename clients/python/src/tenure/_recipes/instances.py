"""The keys and values of the instances of services. Any etcd client can write them. See clients/spec/formats.md."""

import enum
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from . import documents
from .names import name_problem

INSTANCES = "/services/"
MAINTENANCE = "/maintenance/"
# The name of a service and the ID of an instance fit into the holder of a lease.
NAME_BYTES_MAX = 120
_OUTPUT_BYTES_MAX = 4096
_ENDPOINT = re.compile(r"(?:\[(.*)\]|(?!\[)([^:/]*)):\+?0*([0-9]{1,5})", re.DOTALL)


class State(enum.Enum):
    """Only a healthy instance should get requests."""

    HEALTHY = "healthy"
    # A check fails or has not passed yet, or the service is stopping.
    CRITICAL = "critical"
    # Its lease is not renewed. It leaves the list after the grace period.
    LATE = "late"
    # An operator has taken it out of service.
    MAINTENANCE = "maintenance"


@dataclass(frozen=True)
class Instance:
    """A running copy of a service. `output` explains its health, and `maintenance` has the operator's reason."""

    service: str
    id: str
    address: str
    port: int | None = None
    tags: tuple[str, ...] = ()
    meta: Mapping[str, str] = field(default_factory=dict, hash=False)
    state: State = State.HEALTHY
    output: str = ""
    maintenance: str | None = None

    @property
    def endpoint(self) -> str:
        """Where clients connect, such as `10.0.0.7:8080` or `[::1]:8080`."""
        if self.port is None:
            return self.address
        is_bare_ipv6 = ":" in self.address and not self.address.startswith("[")
        return f"[{self.address}]:{self.port}" if is_bare_ipv6 else f"{self.address}:{self.port}"


def name_of(key: bytes) -> tuple[str, str] | None:
    """The service and the ID in a key of an instance or of its maintenance. None for other keys."""
    service, _, id = key.decode(errors="surrogateescape").split("/", 2)[2].partition("/")
    return None if name_problem(service, NAME_BYTES_MAX) or name_problem(id, NAME_BYTES_MAX) else (service, id)


def cut(output: str) -> str:
    encoded = output.encode(errors="replace")
    if len(encoded) <= _OUTPUT_BYTES_MAX:
        return encoded.decode()
    return encoded[: _OUTPUT_BYTES_MAX - len("…".encode())].decode(errors="ignore") + "…"


def encode(instance: Instance, is_stand_in: bool) -> bytes:
    """A stand-in gives way to a newer process with the same ID."""
    fields = {
        "address": instance.address,
        **({} if instance.port is None else {"port": instance.port}),
        "tags": instance.tags,
        "meta": dict(instance.meta),
        "health": instance.state.value,
        "output": instance.output,
        **({"stand_in": True} if is_stand_in else {}),
    }
    return documents.encode("the instance", fields)


def decode(service: str, id: str, value: bytes) -> tuple[Instance, bool]:
    """The instance, and whether it is a stand-in. An invalid value is critical, so that its author sees the mistake."""
    blank = Instance(service, id, "")
    try:
        text = value.decode().lstrip("\ufeff").strip()
        if not text.startswith("{"):
            return _from_text(blank, text.strip('"')), False
        fields = documents.decode_object(text)
        endpoint = fields.get("Addr", fields.get("addr"))
        if isinstance(endpoint, str) and "address" not in fields:
            instance = replace(_at(blank, endpoint), meta=_metadata(fields.get("Metadata")))
        else:
            instance = from_fields(service, id, fields)
        return instance, fields.get("stand_in") is True
    except ValueError as error:
        return replace(blank, state=State.CRITICAL, output=cut(f"invalid value: {error}")), False


def from_fields(service: str, id: str, fields: dict[str, Any]) -> Instance:
    """Raises `ValueError` if a field is invalid."""
    address, port, tags, meta = (
        fields.get("address"),
        fields.get("port"),
        fields.get("tags", []),
        fields.get("meta", {}),
    )
    health, output = fields.get("health", "healthy"), fields.get("output", "")
    if not isinstance(address, str) or not isinstance(output, str):
        raise ValueError("address and output must be strings")
    if port is not None and (type(port) is not int or not 0 <= port <= 65535):
        raise ValueError(f"port must be a number from 0 to 65535, not {port!r}")
    if not isinstance(tags, list | tuple) or not all(isinstance(tag, str) for tag in tags):
        raise ValueError("tags must be a list of strings")
    if not isinstance(meta, Mapping) or not all(isinstance(text, str) for pair in meta.items() for text in pair):
        raise ValueError("meta must map strings to strings")
    if health not in ("healthy", "critical"):
        raise ValueError("health must be `healthy` or `critical`")
    return Instance(service, id, address, port, tuple(tags), dict(meta), State(health), output)


def _from_text(blank: Instance, text: str) -> Instance:
    """Some programs put the endpoint into the key, and a word such as `up` into the value."""
    has_endpoint_in_id = _split(blank.id) is not None
    if not re.search(r"\s", text) and (_split(text) or not has_endpoint_in_id):
        return _at(blank, text)
    return replace(_at(blank, blank.id) if has_endpoint_in_id else blank, output=cut(text.strip()))


def _metadata(metadata: object) -> dict[str, str]:
    """etcd's Go client allows any JSON. Only the fields of an object have names."""
    fields = metadata.items() if isinstance(metadata, dict) else ()
    return {name: value if isinstance(value, str) else documents.encode(name, value).decode() for name, value in fields}


def _at(blank: Instance, endpoint: str) -> Instance:
    address, port = _split(endpoint) or (endpoint, None)
    return replace(blank, address=address, port=port)


def _split(endpoint: str) -> tuple[str, int] | None:
    found = _ENDPOINT.fullmatch(endpoint)
    return (found[1] or found[2] or "", int(found[3])) if found and int(found[3]) <= 65535 else None
