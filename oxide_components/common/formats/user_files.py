"""Reads the user's text files, and validates age key files and Talos machine secrets files."""

import base64
import json
import os
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

lazy import pyrage
lazy from cryptography import x509
lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives.serialization import load_pem_private_key

from . import go_yaml
from .patch_text import flaw
from .paths import value_at

_QUOTED: Final = re.compile(r"""(['"])(.+)\1""")
_PUBLIC: Final = re.compile(r"\bage1[0-9a-z]+", re.I)
_PRIVATE: Final = re.compile(r"AGE-SECRET-KEY-1[0-9A-Z]+", re.I)

_OTHER_KEYS: Final = {
    "age-encryption.org/v1": "is itself encrypted: use the output of `age --decrypt`",
    "BEGIN AGE ENCRYPTED FILE": "is itself encrypted: use the output of `age --decrypt`",
    "PRIVATE KEY-----": "contains a private key that is not an age key",
    "AGE-PLUGIN-": "contains a key that requires an age plugin",
    "AGE-SECRET-KEY-PQ-1": "contains a post-quantum key, which Oxide does not support",
}
"""
Recognizes key files that Oxide cannot use, such as encrypted ones. Maps a string that occurs in
such a file to the reason to report.
"""

_OTHER_SECRETS: Final = {
    "sops": ("is encrypted with SOPS", "decrypt it for this run"),
    "machine": (
        "is a machine config",
        "use the output of `talosctl gen secrets --from-controlplane-config`",
    ),
    "contexts": ("contains client credentials, not the machine secrets of a cluster", ""),
    "Cluster": (
        "has capitalized keys, such as Cluster, unlike the secrets.yaml that talosctl writes",
        "write all keys in lower case",
    ),
}
"""
Recognizes files that users mistake for a Talos machine secrets file. Maps a top-level key of such a
file to the reason and the fix to report.
"""

_TALOS_ENCODINGS: Final = ("utf-8", "utf-8-sig", "utf-16")
"""Talos recognizes UTF-16 only by a byte order mark."""

_TEXTS: Final = ("cluster.id", "cluster.secret", "secrets.bootstraptoken", "trustdinfo.token")
_ENCRYPTION: Final = ("secrets.secretboxencryptionsecret", "secrets.aescbcencryptionsecret")
_PAIRS: Final = ("certs.etcd", "certs.k8s", "certs.k8saggregator", "certs.os")
_KEYS: Final = (
    *(f"{pair}.{part}" for pair in _PAIRS for part in ("crt", "key")),
    "certs.k8sserviceaccount.key",
)


def whole_path(text: str) -> str:
    """Expand a path as a shell would: remove quotes, and expand `~` and environment variables."""
    text = text.replace("\0", "").strip("\ufeff\u200b \t\r\n\u00a0")
    if quoted := _QUOTED.fullmatch(text):
        text = quoted[2]
    return os.path.expanduser(with_variables(text.removeprefix("file://")))


def with_variables(text: str) -> str:
    """Expand environment variables. `expandvars` takes quadratic time if it gets the whole text."""
    return re.sub(r"\$(\w+|\{[^{}]*\})", lambda match: os.path.expandvars(match[0]), text)


def read_text(file: str) -> tuple[str, str]:
    """
    Return the text of a file in any Unicode encoding, and that encoding.

    Invalid bytes become U+FFFD. Raises ValueError if the file is unreadable, too large or empty.
    """
    try:
        with open(file, "rb") as stream:
            data = stream.read(go_yaml.MAX_SIZE + 1)
    except OSError as error:
        raise ValueError(f"cannot be read: {(error.strerror or str(error)).lower()}") from None
    if len(data) > go_yaml.MAX_SIZE:
        raise ValueError(f"is larger than {go_yaml.MAX_SIZE_TEXT}")
    encoding = json.detect_encoding(data)
    text = data.decode(encoding, "replace")
    if not text.strip():
        raise ValueError("is empty")
    return text, encoding


def public_key(value: object) -> str | None:
    """
    Extract the public age key from a string such as the output of `age-keygen`.

    Return None unless the string has exactly one valid public key and no private key.
    """
    keys = _PUBLIC.findall(value) if isinstance(value, str) else []
    if len(keys) != 1 or _PRIVATE.search(str(value)):
        return None
    key = str(keys[0]).lower()
    try:
        pyrage.x25519.Recipient.from_str(key)
    except pyrage.RecipientError:
        return None
    return key


def private_keys(file: str) -> list[Any]:
    """
    Return the private age keys in a file, ignoring comments and other text.

    Raises ValueError if there is none. The message never quotes the file.
    """
    text, _ = read_text(file)
    lines = [line for line in text.splitlines() if not line.lstrip("\"' \t;").startswith("#")]
    try:
        # Parsing verifies the key's checksum, which detects truncation and typos.
        read = pyrage.x25519.Identity.from_str
        keys = [read(key.upper()) for key in _PRIVATE.findall("\n".join(lines))]
    except pyrage.IdentityError:
        raise ValueError("contains a private key that is truncated or mistyped") from None
    if keys:
        return keys
    reasons = [reason for mark, reason in _OTHER_KEYS.items() if mark in text]
    if _PRIVATE.search(text):
        reasons = ["contains a private key only in a comment"]
    elif _PUBLIC.search(text):
        reasons.append("contains only the public key")
    raise ValueError([*reasons, "contains no private age key"][0])


def key_file_problem(file: str) -> tuple[str, str] | None:
    """
    Check that a file contains a private age key.

    Return None if it does. Otherwise return (reason, fix) for an error message, as
    `secrets_problem` does. The fix is always empty.
    """
    try:
        private_keys(file)
    except ValueError as error:
        return str(error), ""
    return None


def secrets_problem(file: str) -> tuple[str, str] | None:
    """
    Check that a file contains valid Talos machine secrets. Return None if it does, and otherwise
    (reason, fix) for an error message.

    The fix is empty if there is no specific advice. Neither string quotes a value from the file.
    """
    try:
        text, encoding = read_text(file)
    except ValueError as error:
        return str(error), ""
    if "\ufffd" in text or "\0" in text or encoding not in _TALOS_ENCODINGS:
        return "is saved in an encoding that Talos does not read", "save it as UTF-8"
    if "$ANSIBLE_VAULT" in text or "age-encryption.org" in text or "AGE ENCRYPTED FILE" in text:
        return "is encrypted", "decrypt it for this run"
    if defect := flaw(text):
        line, reason, fix = defect
        return f"cannot be read, because {line} {reason}", fix
    secrets = next(iter(go_yaml.load_all(text)), None)
    if not isinstance(secrets, dict):
        return "contains no machine secrets", ""
    known = [message for key, message in _OTHER_SECRETS.items() if key in secrets]
    return next(iter(known), None) or next(((message, "") for message in _damage(secrets)), None)


def _damage(secrets: Mapping[str, Any]) -> Iterator[str]:
    """
    Yield a message for each entry of the machine secrets that is missing or corrupt, and for each
    private key that does not match its certificate.

    Without this check, such a mismatch may go unnoticed until the nodes boot.
    """
    lacking = [path for path in _TEXTS if not value_at(secrets, path)]
    if not any(value_at(secrets, path) for path in _ENCRYPTION):
        lacking.append(_ENCRYPTION[0])
    keys = {path: _public_key(secrets, path) for path in _KEYS}
    lacking += [path for path, key in keys.items() if key is None]
    yield from (f"has a missing or corrupt {path}" for path in lacking)
    for path, key in keys.items():
        if keys.get(path.replace(".key", ".crt"), key) != key:
            yield f"has a {path} that does not match its certificate"


def _public_key(secrets: Mapping[str, Any], path: str) -> Any:
    """
    Return the public key of a certificate or private key in the machine secrets, or None if the
    entry is missing or invalid.

    `path` is the dotted path of the entry, whose value is Base64-encoded PEM.
    """
    try:
        pem = base64.b64decode("".join(str(value_at(secrets, path)).split()), validate=True)
        if path.endswith(".crt"):
            return x509.load_pem_x509_certificate(pem).public_key()
        # Talos uses the nonstandard PEM label "ED25519 PRIVATE KEY".
        return load_pem_private_key(pem.replace(b"ED25519 ", b""), None).public_key()
    except ValueError, TypeError, UnsupportedAlgorithm:
        return None
