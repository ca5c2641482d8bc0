"""The items of configuration sets: how they are found, merged and overridden. See clients/spec/formats.md.

`log.level` is the item with this name, or `level` in the object `log`. A set can have both `log` and `log.level`.
"""

import copy
import json
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

from . import documents

type Items = dict[str, Any]
# The names of the objects around a value, and its own.
type Path = tuple[str, ...]


def leaves(items: Items, above: Path = ()) -> Iterator[tuple[Path, Any]]:
    """All values that are not objects, sorted by name. An empty object counts as a value."""
    for name in sorted(items):
        if _is_leaf(items[name]):
            yield (*above, name), items[name]
        else:
            yield from leaves(items[name], (*above, name))


def _is_leaf(value: object) -> bool:
    return not (isinstance(value, dict) and value)


def find(items: Items, name: str) -> Path | None:
    """Where the item with this name is, or else the object with this name."""
    return _find_if(items, name, _is_leaf) or _find_if(items, name, lambda value: isinstance(value, dict))


def _find_if(items: Items, name: str, is_wanted: Callable[[object], bool]) -> Path | None:
    if name in items and is_wanted(items[name]):
        return (name,)
    dot = -1
    while (dot := name.find(".", dot + 1)) >= 0:
        inner = items.get(name[:dot])
        if isinstance(inner, dict) and (path := _find_if(inner, name[dot + 1 :], is_wanted)):
            return name[:dot], *path
    return None


def merge(items: Items, more: Items) -> None:
    """Adds items. Those that exist are replaced where they are."""
    for path, value in leaves(more):
        name = ".".join(path)
        if not (isinstance(value, dict) and find(items, name)):
            _insert(items, _find_if(items, name, _is_leaf) or path, copy.deepcopy(value))


def override(items: Items, name: str, value: Any) -> None:
    """Replaces an item if it exists. Only an object replaces an object."""
    if path := find(items, name):
        # An item of the new object may exist with another nesting, and would hide the new value.
        for inner, _ in leaves(value) if isinstance(value, dict) else ():
            if old := _find_if(items, ".".join(path + inner), _is_leaf):
                _remove(items, old)
        _insert(items, path, copy.deepcopy(value))


def _insert(items: Items, path: Path, value: Any) -> None:
    """If a name is needed both for a value and for an object, the items of the object get dotted names."""
    name, rest = path[0], path[1:]
    if rest:
        if isinstance(inner := items.setdefault(name, {}), dict):
            return _insert(inner, rest, value)
        return _insert(items, (".".join(path),), value)
    displaced, items[name] = items.get(name), value
    if isinstance(displaced, dict) and not isinstance(value, dict):
        for inner_path, leaf in leaves(displaced, (name,)):
            dotted = ".".join(inner_path)
            if not (isinstance(leaf, dict) and dotted in items):
                _insert(items, (dotted,), leaf)


def _remove(items: Items, path: Path) -> None:
    """Also removes the objects around the value that are empty then."""
    if path[1:]:
        _remove(items[path[0]], path[1:])
    if not path[1:] or not items[path[0]]:
        del items[path[0]]


def arranged(value: Any, base: Any, top: Any) -> Any:
    """Orders a value that was merged from `base` and `top`. Names that neither has come last, sorted."""
    if isinstance(value, list):
        return [arranged(one, _element(base, index), _element(top, index)) for index, one in enumerate(value)]
    if not isinstance(value, dict):
        return value
    base, top = (one if isinstance(one, dict) else {} for one in (base, top))
    names = dict.fromkeys([*_overlaid(base, top), *sorted(value)])
    return {name: arranged(value[name], base.get(name), top.get(name)) for name in names if name in value}


def _overlaid(base: Items, top: Items) -> Iterator[str]:
    """The names of both swap places until they are as in `top`. One that only `top` has stays before the next."""
    rest = iter(top)
    for name in base:
        if name not in top:
            yield name
            continue
        for moved in rest:
            yield moved
            if moved in base:
                break
    yield from rest


def _element(value: Any, index: int) -> Any:
    return value[index] if isinstance(value, list) and index < len(value) else None


def typed(text: str) -> Any:
    """The value of an override. It is a text if it is not JSON, sets an item twice, or is a number like `1.10`."""
    try:
        documents.decode(text)
        value = json.loads(text, object_pairs_hook=_unambiguous)
    except ValueError, RecursionError:
        return text
    if isinstance(value, float):
        return value if _spelling(value) == text else text
    if type(value) is int:
        return value if str(value) == text and -(2**63) <= value < 2**64 else text
    return value


def _unambiguous(pairs: list[tuple[str, Any]]) -> Items:
    items = dict(pairs)
    names = [".".join(path) for path, _ in leaves(items)]
    if len(items) < len(pairs) or len(set(names)) < len(names):
        raise ValueError("an item is set twice")
    return items


def _spelling(number: float) -> str:
    """How Rust writes a number in JSON."""
    digits = Decimal(json.dumps(number))
    return f"{digits:f}" if -5 <= digits.adjusted() < 16 else f"{digits:e}"
