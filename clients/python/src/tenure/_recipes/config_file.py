"""The file with the last version of a configuration set. A slow disk must not delay the loop, so threads do the I/O."""

import contextlib
import json
import math
import os
import secrets
import time
from pathlib import Path

from .._runtime.runner import in_thread
from . import documents
from .config_items import Items
from .config_layers import Layer, from_json, next_end, to_json


async def save(file: Path, items: Items, layers: list[Layer]) -> None:
    """Replaces the file atomically. Only the owner can read a new one."""
    content = items if next_end(layers) == math.inf else [items, list(map(to_json, layers))]
    await in_thread(lambda: _replace(file.resolve(), json.dumps(content, indent=2).encode()))


async def load(file: Path) -> tuple[list[Layer], float]:
    """Also returns their age in seconds. Raises `OSError` or `ValueError`."""
    content, modified_at = await in_thread(lambda: (file.read_bytes(), file.stat().st_mtime))
    age = max(0, time.time() - modified_at)
    if not content.lstrip().startswith(b"["):
        return [Layer("", documents.decode_object(content))], age
    try:
        return list(map(from_json, documents.decode(content)[1])), age
    except (LookupError, TypeError) as error:
        raise ValueError(f"it has no configuration set: {error!r}") from None


def _replace(file: Path, content: bytes) -> None:
    # `tempfile` takes a lock, which may belong to gevent.
    temporary = file.with_name(f".{file.name}.{secrets.token_hex(8)}")
    try:
        with open(temporary, "xb", opener=lambda path, flags: os.open(path, flags, 0o600)) as output:
            with contextlib.suppress(FileNotFoundError):
                temporary.chmod(file.stat().st_mode)
            output.write(content)
            output.flush()
            os.fsync(output.fileno())
        temporary.replace(file)
    finally:
        temporary.unlink(missing_ok=True)
