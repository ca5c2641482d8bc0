"""The files for TLS. Each new connection uses their current content, so certificates can be renewed."""

import contextlib
import logging
import os
import ssl
import stat
from dataclasses import dataclass
from pathlib import Path

from .._runtime.log import log
from ..errors import InvalidArgument

type File = str | os.PathLike[str]


@dataclass(frozen=True)
class Tls:
    """PEM files: the CAs that sign the certificates of members, and the client's own certificate and key.

    Without `ca`, the CAs of the system count. New connections read the files again if they have changed.
    """

    ca: File | None = None
    cert: File | None = None
    key: File | None = None


class Credentials:
    def __init__(self, tls: Tls) -> None:
        if (tls.cert is None) != (tls.key is None):
            raise InvalidArgument("pass both `cert` and `key` to Tls, or neither")
        if not all(isinstance(file, str | bytes | os.PathLike | None) for file in (tls.ca, tls.cert, tls.key)):
            raise InvalidArgument("`ca`, `cert` and `key` of Tls must be paths of files")
        ca = tls.ca or os.environ.get("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH") or None
        # The program may change its directory.
        self._files = [None if file is None else os.path.abspath(file) for file in (ca, tls.cert, tls.key)]
        self._versions = self._current_versions()
        self._context = _load(*self._files)

    def context(self) -> ssl.SSLContext:
        """Keeps the last files that worked, because a renewal may replace one after the other."""
        if (versions := self._current_versions()) != self._versions:
            self._versions = versions
            try:
                self._context = _load(*self._files)
            except InvalidArgument as error:
                log(logging.WARNING, "keeping the previous certificates: %s", error)
        return self._context

    def _current_versions(self) -> list[tuple[int, ...]]:
        versions: list[tuple[int, ...]] = []
        for file in filter(None, self._files):
            with contextlib.suppress(OSError):
                # A pipe can be read only once.
                if stat.S_ISREG((found := os.stat(file)).st_mode):
                    versions.append((found.st_ino, found.st_size, found.st_ctime_ns))
        return versions


def _load(ca: str | None, cert: str | None, key: str | None) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["h2"])
    # An intermediate CA is enough.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        if ca is None:
            context.load_default_certs()
        else:
            context.load_verify_locations(ca)
        if cert is not None:
            # Without a password, OpenSSL would ask for one on the terminal.
            context.load_cert_chain(cert, key, password="")
    except OSError as error:
        files = [file for file in (ca, cert, key) if file]
        for file in files:
            _check_pem(file)
        raise InvalidArgument(
            f"cannot use {', '.join(files)} for TLS: {error}. The key must match the certificate, and have no password."
        ) from None
    return context


def _check_pem(file: str) -> None:
    try:
        content = b"" if Path(file).is_fifo() else Path(file).read_bytes()
    except OSError as error:
        raise InvalidArgument(f"cannot read a file for TLS: {error}") from None
    if b"-----BEGIN " not in content:
        raise InvalidArgument(f"{file} is not a PEM file")
