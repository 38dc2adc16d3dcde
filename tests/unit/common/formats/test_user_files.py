"""
Files saved by editors, Windows or spreadsheets are read as intended, or rejected with the cause.
"""

import base64
import codecs
import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyrage
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.user_files import (
    key_file_problem,
    private_keys,
    public_key,
    read_text,
    secrets_problem,
    whole_path,
)
from oxide_components.messages.redaction import show
from oxide_components.settings.etcd_snapshots import snapshot_source
from oxide_components.settings.schema.settings import SnapshotBucket

# The key differs in every process, so it must not appear in test IDs.
KEY = pyrage.x25519.Identity.generate()
PUBLIC = str(KEY.to_public())
PRIVATE = str(KEY)
_PEM = serialization.Encoding.PEM
KEY_FILE = f"# created: 2026-12-20T10:00:00Z\n# public key: {PUBLIC}\n{PRIVATE}\n"


def _pair() -> dict[str, str]:
    """A certificate with its key, as Talos writes them."""
    key = ed25519.Ed25519PrivateKey.generate()
    day = datetime(2026, 12, 20, tzinfo=UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, "talos")])
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day).sign(key, None)
    kind = serialization.PrivateFormat.PKCS8
    private = key.private_bytes(_PEM, kind, serialization.NoEncryption())
    return {
        "crt": base64.b64encode(certificate.public_bytes(_PEM)).decode(),
        "key": base64.b64encode(private.replace(b" PRIVATE", b" ED25519 PRIVATE")).decode(),
    }


SECRETS: dict[str, Any] = {
    "cluster": {"id": "aHVzaA==", "secret": "aHVzaA=="},
    "secrets": {"bootstraptoken": "hush12.0123", "secretboxencryptionsecret": "aHVzaA=="},
    "trustdinfo": {"token": "hush12.0123"},
    "certs": {
        **{key: _pair() for key in ("etcd", "k8s", "k8saggregator", "os")},
        "k8sserviceaccount": {"key": _pair()["key"]},
    },
}
SECRETS_FILE = go_yaml.dump(SECRETS)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "saved"


SAVED = {
    "as it is": lambda text: text.encode(),
    "with a byte-order mark": lambda text: text.encode("utf-8-sig"),
    "UTF-16": lambda text: text.encode("utf-16"),
    "UTF-16 of big machines": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "Windows' line ends": lambda text: text.replace("\n", "\r\n").encode(),
    "old line ends": lambda text: text.replace("\n", "\r").encode(),
    "no last line end": lambda text: text.rstrip().encode(),
    "blank lines": lambda text: f"\n{text}\n \n".encode(),
}


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
def test_key_and_secrets_files_are_read_with_any_bom_or_line_ending(file: Path, save: Any) -> None:
    file.write_bytes(save(KEY_FILE))
    assert list(map(str, private_keys(str(file)))) == [PRIVATE]

    file.write_bytes(save(SECRETS_FILE))
    assert secrets_problem(str(file)) is None


@pytest.mark.parametrize(
    "text",
    [
        f"  {PRIVATE}\t\n",
        f"\u00a0{PRIVATE}\u200b",
        f'"{PRIVATE}"',
        f"\u201c{PRIVATE}\u201d",
        PRIVATE.lower(),
        f"key;{PRIVATE};\n",
        f'"# public key: {PUBLIC}"\n"{PRIVATE}"\n',
        f"SOPS_AGE_KEY={PRIVATE}",
        f"# AGE-SECRET-KEY-1OLD\n{PRIVATE}",
    ],
    ids=lambda _: "",
)
def test_an_age_key_is_extracted_from_surrounding_text(file: Path, text: str) -> None:
    file.write_text(text)

    assert list(map(str, private_keys(str(file)))) == [PRIVATE]


@given(st.text(st.characters(codec="utf-8", exclude_characters="\0\ufeff")).filter(str.strip))
def test_utf8_is_never_taken_for_another_encoding(tmp_path_factory, text: str) -> None:
    file = tmp_path_factory.getbasetemp() / "utf8"
    file.write_bytes(text.encode())

    assert read_text(str(file)) == (text, "utf-8")


def test_a_key_file_with_a_non_utf8_comment_is_accepted(file: Path) -> None:
    file.write_bytes(f"# Schl\u00fcssel\n{PRIVATE}".encode("cp1252"))

    assert key_file_problem(str(file)) is None


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "is empty"),
        (" \n", "is empty"),
        ("hush", "contains no private age key"),
        (PUBLIC, "only the public key"),
        (f"# public key: {PUBLIC}\n", "only the public key"),
        (f"# {PRIVATE}", "only in a comment"),
        (PRIVATE[:-3], "truncated or mistyped"),
        (PRIVATE.replace("1", "1\n", 1), "contains no private age key"),
        ("age-encryption.org/v1\n-> scrypt", "is itself encrypted"),
        ("-----BEGIN OPENSSH PRIVATE KEY-----\nhush", "a private key that is not an age key"),
        ("AGE-PLUGIN-YUBIKEY-1HUSH", "an age plugin"),
    ],
    ids=lambda _: "",
)
def test_a_file_without_an_age_key_is_rejected_with_the_cause(
    file: Path, text: str, reason: str
) -> None:
    file.write_text(text)
    problem, _ = key_file_problem(str(file)) or ("", "")

    assert reason in problem
    assert not re.search("hush|SECRET-KEY-1", problem, re.I)


@pytest.mark.parametrize(
    "text", [PUBLIC, PUBLIC.upper(), f" {PUBLIC}\n", f"# public key: {PUBLIC}"], ids=lambda _: ""
)
def test_a_pasted_public_key_is_normalized(text: str) -> None:
    assert public_key(text) == PUBLIC


@pytest.mark.parametrize(
    "text", [PRIVATE, KEY_FILE, PUBLIC[:-1], f"{PUBLIC} {PUBLIC}", "", 5], ids=lambda _: ""
)
def test_an_invalid_public_key_is_rejected_and_a_private_key_is_never_shown(text: object) -> None:
    assert public_key(text) is None
    assert "SECRET-KEY-1" not in show(text)


def _with(path: str, value: object) -> str:
    changed = go_yaml.load(SECRETS_FILE)
    *parents, last = path.split(".")
    inner = changed
    for key in parents:
        inner = inner[key]
    inner[last] = value
    return go_yaml.dump(changed)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "is empty"),
        ("hush", "contains no machine secrets"),
        ("- hush", "contains no machine secrets"),
        (_with("certs.os.key", None), "missing or corrupt certs.os.key"),
        (
            _with("certs.etcd.crt", _pair()["crt"][:-9]),
            "has a missing or corrupt certs.etcd.crt",
        ),
        (_with("certs.os.key", _pair()["key"]), "certs.os.key that does not match"),
        (_with("certs.os.crt", SECRETS["certs"]["os"]["key"]), "missing or corrupt certs.os.crt"),
        (_with("certs.k8s.crt", "-----BEGIN CERTIFICATE-----"), "certs.k8s.crt"),
        (_with("certs.k8sserviceaccount", "hush"), "certs.k8sserviceaccount.key"),
        (_with("secrets.secretboxencryptionsecret", ""), "secrets.secretboxencryptionsecret"),
        (_with("trustdinfo", None), "trustdinfo.token"),
        (_with("sops", {"age": []}), "encrypted with SOPS"),
        ("machine:\n  token: hush\n", "is a machine config"),
        ("context: a\ncontexts: {a: {key: hush}}\n", "client credentials"),
        ("$ANSIBLE_VAULT;1.1;AES256\n6162", "is encrypted"),
        (SECRETS_FILE.replace("  id", "\tid"), "line 2 begins with a tab"),
        (SECRETS_FILE + "cluster: {id: hush}\n", "the key cluster is there twice"),
        (SECRETS_FILE.replace("  id", "\u00a0\u00a0id"), "line 2 has a Unicode space"),
    ],
    # The files hold keys that differ from process to process.
    ids=lambda text: text[:24],
)
def test_an_invalid_secrets_file_is_rejected_with_the_cause(
    file: Path, text: str, reason: str
) -> None:
    """The Talos provider would fail midway, with a panic if a certificate is missing."""
    file.write_text(text)
    problem = secrets_problem(str(file))

    assert problem is not None
    assert reason in problem[0]
    assert "hush" not in str(problem)


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "cp1252"])
def test_an_encoding_that_talos_does_not_read_is_named(file: Path, encoding: str) -> None:
    file.write_bytes(f"# Schl\u00fcssel\n{SECRETS_FILE}".encode(encoding))

    assert secrets_problem(str(file)) == (
        "is saved in an encoding that Talos does not read",
        "save it as UTF-8",
    )


@pytest.mark.parametrize(
    "text",
    [
        "~/a b/k",
        "$HOME/a b/k",
        "${HOME}/a b/k",
        " ~/a b/k\n",
        "'~/a b/k'",
        '"$HOME/a b/k"',
        "file:///home/x/a b/k",
    ],
)
def test_a_path_is_unquoted_and_expanded_as_in_a_shell(
    monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    monkeypatch.setenv("HOME", "/home/x")

    assert whole_path(text) == "/home/x/a b/k"


BUCKET = SnapshotBucket(endpoint="https://fsn1.your-objectstorage.com", bucket="my-backups")


@pytest.mark.parametrize(
    "text",
    [
        "s3://my-backups/prod/latest",
        " S3://my-backups/prod/latest\n",
        "s3:/my-backups/prod/latest",
        "'s3://my-backups/prod/latest/'",
        "https://fsn1.your-objectstorage.com/my-backups/prod/latest",
        "https://my-backups.fsn1.your-objectstorage.com/prod/latest?X-Amz-Signature=hush",
    ],
)
def test_a_pasted_bucket_url_is_normalized_to_an_s3_url(text: str) -> None:
    assert snapshot_source(text, BUCKET) == "s3://my-backups/prod/latest"


@pytest.mark.parametrize(
    "text", ["./etcd.db", "https://example.com/etcd.db", "https://[/etcd.db", "s3://other/a/"]
)
def test_a_snapshot_source_outside_the_bucket_is_unchanged(text: str) -> None:
    assert snapshot_source(text, BUCKET) == text
