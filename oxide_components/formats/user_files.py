"""Files that people give, as their editors save them: keys of age, https://age-encryption.org, and a cluster's machine secrets."""

import base64
import codecs
import os
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from . import go_yaml
from .patch_text import flaw
from .paths import value_at

_QUOTED: Final = re.compile(r"""(['"])(.+)\1""")
_PUBLIC: Final = re.compile(r"\bage1[0-9a-z]+", re.I)
_PRIVATE: Final = re.compile(r"AGE-SECRET-KEY-1[0-9A-Z]+", re.I)

_OTHER_KEYS: Final = {
    "age-encryption.org/v1": "is itself encrypted: save what `age --decrypt` makes of it",
    "BEGIN AGE ENCRYPTED FILE": "is itself encrypted: save what `age --decrypt` makes of it",
    "PRIVATE KEY-----": "holds a key of another program",
    "AGE-PLUGIN-": "holds a key that only a plugin of age can use",
    "AGE-SECRET-KEY-PQ-1": "holds a post-quantum key, which Oxide cannot use",
}
"""Marks of files that hold no key which is of use here, and why."""

_OTHER_SECRETS: Final = {
    "sops": ("is encrypted with SOPS", "decrypt it for this run"),
    "machine": (
        "is a machine config",
        "save what `talosctl gen secrets --from-controlplane-config` makes of it",
    ),
    "contexts": ("holds the credentials of a client, and not the secrets of a cluster", ""),
    "Cluster": ("has the names of JSON", "write all keys in lower case"),
}
"""Keys of files that are taken for the machine secrets, and what to say."""

_TEXTS: Final = ("cluster.id", "cluster.secret", "secrets.bootstraptoken", "trustdinfo.token")
_ENCRYPTION: Final = ("secrets.secretboxencryptionsecret", "secrets.aescbcencryptionsecret")
_PAIRS: Final = ("certs.etcd", "certs.k8s", "certs.k8saggregator", "certs.os")
_KEYS: Final = (
    *(f"{pair}.{part}" for pair in _PAIRS for part in ("crt", "key")),
    "certs.k8sserviceaccount.key",
)


def whole_path(text: str) -> str:
    """A path as a shell would have it: none sees the quotes, the variables and the leading ~ of a stack file."""
    text = text.replace("\0", "").strip("\ufeff\u200b \t\r\n\u00a0")
    if quoted := _QUOTED.fullmatch(text):
        text = quoted[2]
    return os.path.expanduser(os.path.expandvars(text.removeprefix("file://")))


def _decoded(file: str) -> tuple[str, bool]:
    """The text of a file in the encoding that its first bytes tell, UTF-8 if they do not, and whether a program that only knows marks reads the same.

    What is none in it becomes U+FFFD. Raises ValueError with the rest of a sentence if it cannot be read, or is empty.
    """
    try:
        with open(file, "rb") as stream:
            data = stream.read(go_yaml.MAX_SIZE + 1)
    except OSError as error:
        raise ValueError(f"cannot be read: {(error.strerror or str(error)).lower()}") from None
    if len(data) > go_yaml.MAX_SIZE:
        raise ValueError(f"is larger than {go_yaml.MAX_SIZE_TEXT}")
    encoding, is_marked = "utf-8-sig", data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    if is_marked:
        encoding = "utf-16"
    elif b"\0" in data[:2]:
        encoding = "utf-16-be" if data.startswith(b"\0") else "utf-16-le"
    text = data.decode(encoding, "replace")
    if not text.strip():
        raise ValueError("is empty")
    return text, is_marked or b"\0" not in data


def public_key(value: object) -> str | None:
    """The public key in a text as `age-keygen` shows it; None if there is none, or the private one beside it."""
    # Few stacks have one.
    import pyrage

    found = _PUBLIC.findall(value) if isinstance(value, str) else []
    if len(found) != 1 or _PRIVATE.search(str(value)):
        return None
    key = str(found[0]).lower()
    try:
        pyrage.x25519.Recipient.from_str(key)
    except pyrage.RecipientError:
        return None
    return key


def private_keys(file: str) -> list[Any]:
    """The private keys of age in a file, whatever is around them. Raises ValueError with the reason if there is none, and with nothing of the file."""
    import pyrage

    text, _ = _decoded(file)
    lines = [line for line in text.splitlines() if not line.lstrip("\"' \t;").startswith("#")]
    try:
        # Its checksum tells a key that was cut off or mistyped.
        read = pyrage.x25519.Identity.from_str
        found = [read(key.upper()) for key in _PRIVATE.findall("\n".join(lines))]
    except pyrage.IdentityError:
        raise ValueError("holds a private key that was cut off or mistyped") from None
    if found:
        return found
    reasons = [reason for mark, reason in _OTHER_KEYS.items() if mark in text]
    if _PRIVATE.search(text):
        reasons = ["holds a private key in a comment only"]
    elif _PUBLIC.search(text):
        reasons.append("holds the public key alone")
    raise ValueError([*reasons, "holds no private key of age"][0])


def key_file_problem(file: str) -> tuple[str, str] | None:
    """Why a file holds no private key of age, as the rest of a sentence, and no special fix."""
    try:
        private_keys(file)
    except ValueError as error:
        return str(error), ""
    return None


def secrets_problem(file: str) -> tuple[str, str] | None:
    """Why a file is not what Talos can read as machine secrets, as the rest of a sentence, and the fix if there is a special one. Neither quotes a value."""
    try:
        text, is_clear = _decoded(file)
    except ValueError as error:
        return str(error), ""
    if "\ufffd" in text or not is_clear:
        return "is saved in an encoding that Talos does not read", "save it as UTF-8"
    if "$ANSIBLE_VAULT" in text or "age-encryption.org" in text or "AGE ENCRYPTED FILE" in text:
        return "is encrypted", "decrypt it for this run"
    if found := flaw(text):
        line, reason, fix = found
        return f"cannot be read, because {line} {reason}", fix
    secrets = next(iter(go_yaml.load_all(text)), None)
    if not isinstance(secrets, dict):
        return "holds no secrets of a cluster", ""
    known = [said for key, said in _OTHER_SECRETS.items() if key in secrets]
    return next(iter(known), None) or next(((said, "") for said in _damage(secrets)), None)


def _damage(secrets: Mapping[str, Any]) -> Iterator[str]:
    """What Talos would stumble over, as the rest of a sentence. A key of a different certificate may show only when the nodes start."""
    lacking = [path for path in _TEXTS if not value_at(secrets, path)]
    if not any(value_at(secrets, path) for path in _ENCRYPTION):
        lacking.append(_ENCRYPTION[0])
    keys = {path: _public_key(secrets, path) for path in _KEYS}
    lacking += [path for path, key in keys.items() if key is None]
    yield from (f"lacks {path}, or has it damaged" for path in lacking)
    for path, key in keys.items():
        if keys.get(path.replace(".key", ".crt"), key) != key:
            yield f"has a {path} that does not belong to the certificate beside it"


def _public_key(secrets: Mapping[str, Any], path: str) -> Any:
    """The public key of a certificate or of a private key, which stand in base64 of their PEM; None for neither."""
    # Few stacks have such a file.
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        pem = base64.b64decode("".join(str(value_at(secrets, path)).split()), validate=True)
        if path.endswith(".crt"):
            return x509.load_pem_x509_certificate(pem).public_key()
        # Only Talos names the kind of these keys.
        return load_pem_private_key(pem.replace(b"ED25519 ", b""), None).public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm):
        return None
