"""Creates a bank's private certificate authority, and one folder to copy to each host.

Layout of the output folder::

    authority/        holds ca.key, which signs the certificates; do not copy it to any host
    <host>/           nodes.yaml, secret, and tls/ with ca.crt, host.crt and host.key
    client/           like a host's folder, but without host.crt and host.key, since clients never listen
"""

import datetime
import ipaddress
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from consensus.net.secret import SECRET_FILE
from consensus.net.tls import CA_FILE, CERTIFICATE_FILE, KEY_FILE
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import AUTHORITY, CLIENT, TLS_FOLDER
from consensus.storage.files import Files
from consensus.supervisor.folder import write_durably

TOPOLOGY_FILE: Final = "nodes.yaml"
CA_KEY_FILE: Final = "ca.key"
CA_DAYS: Final = 7300
HOST_DAYS: Final = 824
"""How long a host's certificate is valid by default. Apple's systems refuse a server's certificate that spans
more than 825 days, and the backdating counts."""
_LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1", "::1")
"""Every host certificate includes these names, because programs on the host may use them to connect."""
_CLOCK_SKEW: Final = datetime.timedelta(hours=1)
"""Certificates are backdated by this much, so that hosts with slow clocks accept them."""


def hosts_of(topology: Topology) -> list[str]:
    site_hosts = [urlsplit(url).hostname or "" for url in topology.sites]
    node_hosts = [node.host for node in topology.nodes.values()]
    return list(dict.fromkeys(node_hosts + site_hosts))


def make(
    hosts: Sequence[str],
    topology: str,
    output: Path,
    days: int = HOST_DAYS,
    aliases: Mapping[str, Sequence[str]] | None = None,
) -> list[Path]:
    """Write a folder for each host and one for clients, and return their paths.

    If ``output`` already has an authority and a shared secret, they are reused. So a second call renews
    the hosts' keys and certificates.

    Args:
        hosts: the names or addresses under which the hosts are reached.
        topology: the content of the topology file.
        days: how long the certificates of the hosts are valid.
        aliases: further names for the certificates of some hosts.

    Raises:
        OSError: a file cannot be read or written.
        ValueError: the authority in ``output`` is damaged, or a host has the name of a reserved folder.
    """
    for host in hosts:
        if host.lower() in (AUTHORITY, CLIENT):  # some file systems ignore case
            raise ValueError(
                f"the folder name {host!r} is reserved; give that host's full name or its address"
            )
    authority_folder = output / AUTHORITY
    Files().make_folder(authority_folder, 0o700)
    write_durably(authority_folder / ".gitignore", "*\n")
    ca_key, ca_certificate = _load_or_create_authority(authority_folder)
    secret_path = authority_folder / SECRET_FILE
    if not secret_path.exists():
        write_durably(secret_path, f"{secrets.token_urlsafe(32)}\n", mode=0o600)
    folders = []
    for host in (*hosts, CLIENT):
        folder = output / host
        Files().make_folder(folder / TLS_FOLDER, 0o700)
        write_durably(folder / ".gitignore", "*\n")
        write_durably(folder / TOPOLOGY_FILE, topology)
        write_durably(folder / SECRET_FILE, secret_path.read_text("utf-8"), mode=0o600)
        write_durably(folder / TLS_FOLDER / CA_FILE, _certificate_pem(ca_certificate))
        if host != CLIENT:
            host_key = ec.generate_private_key(ec.SECP256R1())
            host_certificate = _issue_host_certificate(
                [host, *(aliases or {}).get(host, ())], host_key.public_key(), ca_key, ca_certificate, days
            )
            write_durably(folder / TLS_FOLDER / KEY_FILE, _key_pem(host_key), mode=0o600)
            write_durably(folder / TLS_FOLDER / CERTIFICATE_FILE, _certificate_pem(host_certificate))
        folders.append(folder)
    return folders


def expiry(tls_folder: Path) -> datetime.datetime:
    return x509.load_pem_x509_certificate((tls_folder / CERTIFICATE_FILE).read_bytes()).not_valid_after_utc


def _load_or_create_authority(folder: Path) -> tuple[ec.EllipticCurvePrivateKey, x509.Certificate]:
    key_path, certificate_path = folder / CA_KEY_FILE, folder / CA_FILE
    if certificate_path.exists():
        key = serialization.load_pem_private_key(key_path.read_bytes(), None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ValueError(f"{key_path} does not hold an elliptic-curve key")
        return key, x509.load_pem_x509_certificate(certificate_path.read_bytes())
    key = ec.generate_private_key(ec.SECP256R1())
    name = _common_name(f"Paxos Bank {secrets.token_hex(4)}")
    certificate = (
        _certificate_builder(
            subject=name, issuer=name, subject_key=key.public_key(), issuer_key=key, days=CA_DAYS
        )
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(is_authority=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    write_durably(key_path, _key_pem(key), mode=0o600)
    write_durably(certificate_path, _certificate_pem(certificate))
    return key, certificate


def _issue_host_certificate(
    names: Sequence[str],
    host_public_key: ec.EllipticCurvePublicKey,
    ca_key: ec.EllipticCurvePrivateKey,
    ca_certificate: x509.Certificate,
    days: int,
) -> x509.Certificate:
    alternative_names = [_alternative_name(name) for name in dict.fromkeys((*names, *_LOOPBACK_NAMES))]
    subject = _common_name(names[0][:64])  # X.509 limits a common name to 64 characters
    return (
        _certificate_builder(subject, ca_certificate.subject, host_public_key, ca_key, days)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(is_authority=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName(alternative_names), critical=False)
        .sign(ca_key, hashes.SHA256())
    )


def _certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    subject_key: ec.EllipticCurvePublicKey,
    issuer_key: ec.EllipticCurvePrivateKey,
    days: int,
) -> x509.CertificateBuilder:
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(subject_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + datetime.timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(subject_key), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False
        )
    )


def _key_usage(*, is_authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        encipher_only=False,
        decipher_only=False,
    )


def _common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        host_without_zone = host.partition("%")[0]  # an IPv6 address may end in a zone, such as %eth0
        return x509.IPAddress(ipaddress.ip_address(host_without_zone))
    except ValueError:
        return x509.DNSName(host)


def _certificate_pem(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def _key_pem(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    ).decode()
