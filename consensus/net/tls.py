"""TLS between the hosts of a bank, with certificates from the bank's own CA.

The server proves its identity with a certificate. The client verifies it and then sends the
shared secret, so the secret travels only inside TLS, and only to hosts of this bank. The command
``paxos-bank certificates`` creates the certificates and keys.
"""

import errno
import ssl
from functools import lru_cache
from pathlib import Path
from typing import Final

from consensus import project

CA_FILE: Final = "ca.crt"
CERTIFICATE_FILE: Final = "host.crt"
KEY_FILE: Final = "host.key"
MAKE_CERTIFICATES: Final = f"`{project.command('certificates')}`"
# OpenSSL's certificate verification codes (X509_V_ERR_*).
_EXPIRED_CODE: Final = 10
_NOT_YET_VALID_CODE: Final = 9
_UNTRUSTED_CHAIN_CODES: Final = frozenset((2, 18, 19, 20, 21, 24))
"""OpenSSL's error codes for a certificate chain that does not lead to the bank's CA."""
_HOST_MISMATCH_CODES: Final = frozenset((62, 64))
"""OpenSSL's error codes for a certificate that was issued for another host name or IP address."""


class CertificateError(OSError):
    """The certificates cannot be used; the message says what to do."""


class ServerCertificate:
    """Holds the TLS context of a listening node. :meth:`refresh` loads renewed files without a restart.

    Raises:
        CertificateError: a file is missing, cannot be read, or does not match the others.
    """

    def __init__(self, folder: str) -> None:
        self._folder = Path(folder)
        self._loaded_mtimes_ns: tuple[int, int] | None = None
        self.refresh()
        self.context = self._newest_context
        # A listener's context is fixed, but each handshake can switch to another. OpenSSL calls this hook
        # even if the client names no server.
        self.context.sni_callback = self._use_newest_context

    def _use_newest_context(self, connection: ssl.SSLSocket | ssl.SSLObject, *_: object) -> None:
        connection.context = self._newest_context

    def refresh(self) -> bool:
        """Reload the certificate and key if their files have changed. Returns whether it reloaded them.

        Raises:
            CertificateError: the files cannot be used. The last good certificate stays in use.
        """
        certificate_path, key_path = self._folder / CERTIFICATE_FILE, self._folder / KEY_FILE
        mtimes_ns = _mtime_ns(certificate_path), _mtime_ns(key_path)
        if mtimes_ns == self._loaded_mtimes_ns:
            return False
        # Never load into a context in use: a load that fails halfway leaves it without a key.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        try:
            context.load_cert_chain(certificate_path, key_path)
        except (OSError, ValueError) as error:
            raise _certificate_error(certificate_path, error) from error
        self._newest_context, self._loaded_mtimes_ns = context, mtimes_ns
        return True


def client_context(folder: str) -> ssl.SSLContext:
    """The context for dialling a host of the bank whose certificates are in ``folder``.

    Raises:
        CertificateError: the CA certificate is missing or damaged.
    """
    path = Path(folder) / CA_FILE
    return _cached_client_context(path, _mtime_ns(path))


@lru_cache(maxsize=16)
def _cached_client_context(path: Path, mtime_ns: int) -> ssl.SSLContext:
    """Build the context. ``mtime_ns`` only extends the cache key, so that a renewed file is loaded again."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    try:
        context.load_verify_locations(path)
    except (OSError, ValueError) as error:
        raise _certificate_error(path, error) from error
    return context


def site_context(folder: str) -> ssl.SSLContext:
    """The context for dialling the Django site.

    It trusts the public CAs, since the site may be behind a proxy. If ``folder`` is not empty, it also trusts
    the bank's CA, whose certificate is in that folder.
    """
    context = ssl.create_default_context()
    if folder:
        path = Path(folder) / CA_FILE
        _mtime_ns(path)  # raises CertificateError if the file is missing
        try:
            context.load_verify_locations(path)
        except (OSError, ValueError) as error:
            raise _certificate_error(path, error) from error
    return context


def explain_tls_error(error: ssl.SSLError, host: str) -> str:
    if not isinstance(error, ssl.SSLCertVerificationError):
        if error.reason in ("WRONG_VERSION_NUMBER", "HTTP_REQUEST", "PACKET_LENGTH_TOO_LONG"):
            return f"{host} uses plain sockets; give every host the same topology file and restart its nodes"
        return f"TLS with {host} failed: {error.reason or error}"
    remedy = f"run {MAKE_CERTIFICATES} again and copy the new files to {host}"
    code = error.verify_code
    if code == _EXPIRED_CODE:
        return f"the certificate of {host} has expired; {remedy}"
    if code == _NOT_YET_VALID_CODE:
        return f"the certificate of {host} is not valid yet; set the clocks of both hosts"
    if code in _UNTRUSTED_CHAIN_CODES:
        return (
            f"the certificate of {host} is not from this bank's authority; copy the files that "
            f"{MAKE_CERTIFICATES} has made to {host} and to this host, each from its own folder"
        )
    if code in _HOST_MISMATCH_CODES:
        return f"the certificate that {host} shows is for another host; copy the files made for {host} there"
    return f"the certificate of {host} is refused ({error.verify_message}); {remedy}"


def _mtime_ns(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError as error:
        raise _certificate_error(path, error) from error


def _certificate_error(path: Path, error: Exception) -> CertificateError:
    if isinstance(error, FileNotFoundError):
        message = (
            f"there is no {path}; make the certificates with {MAKE_CERTIFICATES}, "
            "and copy the files for this host here"
        )
    elif isinstance(error, PermissionError):
        message = f"{path.parent}: this user may not read the certificates; change their owner (chown)"
    else:
        reason = error.reason if isinstance(error, ssl.SSLError) else str(error)
        message = f"{path} cannot be used ({reason}); copy the files for this host here again"
    return CertificateError(errno.EINVAL, message)
