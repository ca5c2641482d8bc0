"""Reads a configuration set with its overrides and the sets that it extends, all at one revision, and follows it."""

import asyncio
import contextlib
import copy
import json
import logging
import math
from pathlib import Path
from typing import Any, Self, overload

from .. import _arguments as arguments
from .. import _kv as kv
from .._core import Core
from .._leases.renewer import BATCH_MAX
from .._net.cluster import TXN
from .._runtime.clock import now
from .._runtime.log import log
from .._runtime.runner import first
from .._watch import Watch
from .._wire import etcd
from .._wire import leases as wire
from ..errors import InvalidArgument, PermissionDenied, Refused, TenureError
from . import config_file, documents
from . import config_items as tree
from .config_items import Items
from .config_layers import Layer, Override, combine, next_end
from .following import Feed

# A longer chain is a mistake. Its keys must also fit into one transaction.
_CHAIN_MAX = 32
# Precedes the name of an item in the empty key that lets an override create this item.
_NEW = ".new/"
# Follows the JSON of a set that keeps the order of its names.
_KEEPS_ORDER = b"\t"
# How long the cluster has to confirm that an override continues after its end.
_END_DELAY = 1.0
# Stands for a wait without an end.
_SLEEP_MAX = 1e6


class ConfigError(TenureError):
    """A set is damaged, the set that it extends is missing, or an item has another type than the program expects."""


class SetNotFound(ConfigError):
    """The configuration set does not exist."""


class Config:
    """One complete version of a set. `config["log.level"]` finds nested and dotted names, or raises `KeyError`."""

    def __init__(self, items: Items, revision: int) -> None:
        self._items = items
        self._revision = revision

    @property
    def revision(self) -> int:
        """The revision at which it was read. 0 if it comes from a file."""
        return self._revision

    def __getitem__(self, name: str) -> Any:
        value: Any = self._items
        for part in self._find(name) or _missing(name):
            value = value[part]
        return copy.deepcopy(value)

    def __contains__(self, name: str) -> bool:
        return self._find(name) is not None

    def _find(self, name: str) -> tree.Path | None:
        if not isinstance(name, str):
            raise InvalidArgument(f"the name of an item must be a str, not {type(name).__name__}")
        return tree.find(self._items, name)

    @overload
    def get(self, name: str, default: Any = None) -> Any: ...
    @overload
    def get[T](self, name: str, default: T, *, type: type[T]) -> T: ...
    @overload
    def get[T](self, name: str, default: None = None, *, type: type[T]) -> T | None: ...
    def get(self, name: str, default: Any = None, *, type: type | None = None) -> Any:
        """The value of an item, or the default if it is missing.

        With a `type` such as int, other values raise `ConfigError`. A text like "8080" also counts as a number.
        """
        if type not in (None, bool, int, float, str, list, dict):
            raise InvalidArgument(f"type must be bool, int, float, str, list or dict, not {type!r}")
        if name not in self:
            return default
        return self[name] if type is None else _as_type(name, self[name], type)

    def to_dict(self) -> dict[str, Any]:
        """A copy of all items, nested and ordered as they were published."""
        return copy.deepcopy(self._items)

    def __repr__(self) -> str:
        # Values can be passwords.
        return f"<Config at revision {self._revision}>"


def _missing(name: str) -> tree.Path:
    raise KeyError(name)


def _as_type(name: str, value: Any, kind: type) -> Any:
    found = type(value)
    if found is str and kind is not str:
        with contextlib.suppress(ValueError):
            value = documents.decode(value)
    if type(value) is kind or (type(value), kind) == (int, float):
        if kind is float and float(value) != value:
            raise ConfigError(f"a float cannot hold the value of {name} exactly. Read it as an int.")
        return kind(value)
    raise ConfigError(f"the value of {name} has the type {found.__name__}, not {kind.__name__}")


def _keys(name: str) -> tuple[str, str]:
    """The key of a set, and the prefix of its overrides."""
    return f"/config/{name}", f"/config-overrides/{name}/"


def _layer(name: str, stored: kv.KeyValue, override_keys: list[kv.KeyValue]) -> tuple[Layer, str | None]:
    """Also returns the name of the set that it extends."""
    try:
        items = documents.decode_object(stored.value)
    except ValueError as error:
        raise ConfigError(f"the content of {name} is not a JSON object: {error}") from None
    if not isinstance(items.get("extends", ""), str):
        raise ConfigError(f"the item `extends` of {name} must be the name of a set")
    extends = items.pop("extends", None)
    start = len(_keys(name)[1].encode())
    named = [(key.key[start:].decode(errors="replace"), key) for key in override_keys]
    marks = {(item, key.lease) for item, key in named if item.startswith(_NEW) and not key.value}
    overrides = []
    for item, key in named:
        if (item, key.lease) not in marks:
            value = tree.typed(key.value.decode(errors="replace"))
            if is_new := (_NEW + item, key.lease) in marks and not tree.find(items, item):
                items[item] = value
            overrides.append(Override(item, value, is_new, key.lease))
    return Layer(name, items, overrides, stored.value.endswith(_KEEPS_ORDER)), extends


async def read(core: Core, name: str) -> Config:
    layers, header = await _read_chain(core, [name])
    return Config(_combine(layers), header.revision)


async def _read_chain(core: Core, names: list[str]) -> tuple[list[Layer], etcd.ResponseHeader]:
    """`names` are the set and those that it extended the last time. If it still does, one request is enough."""
    is_remembered = len(names) > 1
    while True:
        reads = [read for key, prefix in map(_keys, names) for read in (kv.Get(key), kv.Get(prefix, prefix=True))]
        try:
            response = await core.cluster.call(TXN, kv.txn([], reads), etcd.TxnResponse)
        except PermissionDenied as error:
            if len(names) == 1:
                raise
            if not is_remembered:
                raise PermissionDenied(
                    f"{names[-2]} extends {names[-1]}, which this user may not read: {error}"
                ) from None
            # The set may no longer extend the forbidden one.
            names, is_remembered = names[:1], False
            continue
        layers, names = _chain(names, kv.result(response, response.header.revision).reads)
        if len(layers) == len(names):
            return layers, response.header


def _chain(names: list[str], reads: list[list[kv.KeyValue]]) -> tuple[list[Layer], list[str]]:
    """The layers that the reads have, and their names. If one is missing, its name comes last."""
    layers: list[Layer] = []
    chain = names[:1]
    for name, stored, overrides in zip(names, reads[::2], reads[1::2], strict=True):
        if name != chain[-1]:
            break
        if not stored:
            if layers:
                raise ConfigError(f"{chain[-2]} extends {name}, which does not exist")
            raise SetNotFound(f"there is no configuration set {name}. Create it with `tenure config set`.")
        layer, parent = _layer(name, stored[0], overrides)
        layers.append(layer)
        if parent is None:
            break
        if parent in chain:
            raise ConfigError(f"a set must not extend itself: {' extends '.join([*chain, parent])}")
        if len(chain) == _CHAIN_MAX:
            raise ConfigError(f"{chain[0]} extends a chain of more than {_CHAIN_MAX} sets")
        chain.append(parent)
    return layers, chain


def _combine(layers: list[Layer], at: float = -math.inf) -> Items:
    try:
        return combine(layers, at)
    except RecursionError:
        raise ConfigError("the set is nested too deeply") from None


async def _read_ends(core: Core, layers: list[Layer]) -> None:
    """Asks when the leases of the overrides end."""
    leased = [override for layer in layers for override in layer.overrides if override.lease]
    ids, remaining = list({override.lease for override in leased}), dict[int, float]()
    try:
        for at in range(0, len(ids), BATCH_MAX):
            leases = await core.list_leases(wire.ListRequest(ids=ids[at : at + BATCH_MAX]))
            remaining.update((lease.id, lease.remaining_ms / 1000) for lease in leases)
    except Refused:  # etcd lacks this call.
        return
    for override in leased:
        override.end = now() + remaining.get(override.lease, 0)


async def _until_changed(watch: Watch) -> None:
    while await watch.advance_or_end() == []:
        pass
    # The copy lacks these events, so the watch must not confirm it.
    watch.stop()


class ConfigFeed(Feed[Config]):
    def __init__(self, core: Core, name: str, file: Path | None) -> None:
        super().__init__(core, f"the configuration set {name}")
        self._names = [name]
        self._file = file
        self._config = Config({}, 0)
        self._layers: list[Layer] = []
        self._is_saved = False
        self._ending: asyncio.TimerHandle | None = None

    def latest(self) -> Config:
        return self._config

    def inherit(self, parent: Self) -> None:
        super().inherit(parent)
        self._config, self._layers = parent._config, parent._layers
        self.core.runner.post(self._plan_end, -math.inf)

    async def _follow(self) -> None:
        sent_at = now()
        layers, header = await _read_chain(self.core, self._names)
        self._names = [layer.set for layer in layers]
        await _read_ends(self.core, layers)
        config = Config(_combine(layers), header.revision)
        is_new = not self.version or self._differs(config)
        has_ends = min(next_end(layers), next_end(self._layers)) < math.inf
        # The file comes first, so that the program never restarts with an older version than it has used.
        if self._file and (is_new or has_ends or not self._is_saved):
            self._is_saved = await self._save(self._file, config._items, layers)
        is_new = not self.version or self._differs(config)
        self._config, self._layers = config, layers
        self._publish(is_new=is_new, confirmed_at=sent_at)
        self._plan_end(-math.inf)
        key_ranges = []
        for key, prefix in map(_keys, self._names):
            key_ranges += [arguments.key_range(key, prefix=False), arguments.key_range(prefix, prefix=True)]
        with self._watching(key_ranges, header.revision) as watches:
            confirming = self._keep_confirmed(key_ranges[0][0], header, watches)
            # The lease may have been renewed.
            ending = asyncio.sleep(min(max(next_end(layers) - now(), _END_DELAY / 2), _SLEEP_MAX))
            await first(*map(_until_changed, watches), confirming, ending)

    def _differs(self, config: Config) -> bool:
        return json.dumps(config._items) != json.dumps(self._config._items)

    def _plan_end(self, after: float) -> None:
        if self._ending:
            self._ending.cancel()
        if (end := next_end(self._layers, after)) < math.inf:
            self._ending = self.core.runner.loop.call_later(end + _END_DELAY - now(), self._end_overrides, end)

    def _end_overrides(self, at: float) -> None:
        """The cluster has not confirmed in time that they continue."""
        config = Config(_combine(self._layers, at), self._config.revision)
        if not self.is_closed and self._differs(config):
            self._config = config
            self.version += 1
            self._wake()
        self._plan_end(at)

    async def _save(self, file: Path, items: Items, layers: list[Layer]) -> bool:
        try:
            await config_file.save(file, items, layers)
        except (OSError, ValueError) as error:
            log(logging.WARNING, "cannot save the copy of %s in %s: %s", self._what, file, error)
            return False
        return True

    async def _fail(self, error: TenureError) -> None:
        if self._file and not self.version and not isinstance(error, ConfigError):
            with contextlib.suppress(OSError, ValueError):
                self._layers, age = await config_file.load(self._file)
                self._config = Config(_combine(self._layers, at := now()), 0)
                self.confirmed_at, self.version = at - age, 1
                self._plan_end(at)
        await super()._fail(error)
