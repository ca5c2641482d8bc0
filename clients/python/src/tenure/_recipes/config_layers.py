"""The sets of a chain with their overrides. From these, a reader computes the items that apply, also after an override
has ended in an outage.
"""

import copy
import dataclasses
import math
import time
from dataclasses import dataclass
from typing import Any

from .._runtime.clock import now
from . import config_items as tree
from .config_items import Items


@dataclass
class Override:
    item: str
    value: Any
    # Whether the item ends with its override.
    is_new: bool = False
    lease: int = 0
    end: float = math.inf


@dataclass(frozen=True)
class Layer:
    """What one set contributes. `items` includes those that exist only as long as their overrides."""

    set: str
    items: Items
    overrides: list[Override] = dataclasses.field(default_factory=list)
    keeps_order: bool = False


def combine(layers: list[Layer], at: float = -math.inf) -> Items:
    """Leaves out the overrides that have ended at this time. Raises `RecursionError` for very deep items."""
    items: Items = {}
    is_ordered = any(layer.keeps_order for layer in layers)
    # Merging shares objects with the layers, and changes them.
    for layer in reversed(copy.deepcopy(layers) if next_end(layers) < math.inf else layers):
        for override in layer.overrides:
            if override.is_new and override.end <= at:
                layer.items.pop(override.item, None)
        inherited = copy.deepcopy(items) if is_ordered else {}
        tree.merge(items, layer.items)
        for override in layer.overrides:
            if override.end > at:
                tree.override(items, override.item, override.value)
        items = tree.arranged(items, inherited, layer.items if layer.keeps_order else {})
    return items


def next_end(layers: list[Layer], after: float = -math.inf) -> float:
    return min((one.end for layer in layers for one in layer.overrides if one.end > after), default=math.inf)


def to_json(layer: Layer) -> dict[str, Any]:
    def saved(one: Override) -> dict[str, Any]:
        end = None if one.end == math.inf else round((time.time() + one.end - now()) * 1000)
        return {"item": one.item, "value": one.value, "is_new": one.is_new, "ends_unix_ms": end}

    return vars(layer) | {"overrides": list(map(saved, layer.overrides))}


def from_json(layer: Any) -> Layer:
    """Raises `LookupError`, `TypeError` or `ValueError` if it has another format."""

    def restored(one: Any) -> Override:
        end = math.inf if one.get("ends_unix_ms") is None else now() + one["ends_unix_ms"] / 1000 - time.time()
        return Override(one["item"], one["value"], one["is_new"], end=end)

    overrides = [restored(dict(one)) for one in layer["overrides"]]
    return Layer(layer["set"], dict(layer["items"]), overrides, layer.get("keeps_order", False))
