"""Credentials in settings stay out of messages, of the plain state and of Git."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pulumi
import pytest

from oxide_components import Cluster
from oxide_components.cluster.addons.gateway_source import unavailable_reason
from oxide_components.cluster.backups.etcd_snapshot import make_directory
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import ROOT
from tests.support.fakes.servers.serving import serving_files
from tests.support.recording import record
from tests.support.stack_values import raw

BUCKET = {"endpoint": "https://s3.example.com", "bucket": "etcd"}


@pytest.fixture(autouse=True)
def _reset_config() -> Iterator[None]:
    yield
    pulumi.runtime.set_all_config({}, [])


def _messages(values: dict[str, Any], *secret_keys: str, **options: Any) -> str:
    try:
        return "\n".join(
            ClusterConfig.parse(raw(values), secret_keys=secret_keys, **options).warnings
        )
    except ConfigError as error:
        return str(error)


@pytest.mark.parametrize(
    ("url", "secret_keys"),
    [("https://me:hush@example.com", []), ("https://example.com/hush", ["cilium", "addons"])],
)
def test_a_url_with_credentials_is_a_secret_in_the_state(
    url: str, secret_keys: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", "planted-token")
    values = {
        "adminCidrs": ["203.0.113.7/32"],
        "cilium.repository": url,
        "cilium.gatewayApi": True,
        "cilium.gatewayApiManifest": f"{url}/crds.yaml#sha256={'0' * 64}",
        "addons.csi.chart": f"{url.replace('https', 'oci')}/csi",
        "addons.metricsServer.repository": url,
        "addons.cloudController": True,
    }
    config = ClusterConfig.parse(raw(values), secret_keys=secret_keys)

    recorder = record(lambda: Cluster("prod", config))

    holders = [
        (resource.name, key, key in resource.secret_inputs)
        for resource in recorder.registrations
        for key, value in resource.inputs.items()
        if "hush" in str(value)
    ]
    assert len(holders) == 5
    assert [holder for holder in holders if not holder[2]] == []
    assert "repositoryOpts" not in recorder.named("prod-cloud-controller").secret_inputs


def test_a_plain_password_in_a_url_gets_a_warning() -> None:
    values = {"cilium.repository": "https://me:hush@example.com"}

    assert "`pulumi config set --secret --path 'cilium.repository'`" in _messages(values)
    assert "hush" not in _messages(values)
    assert _messages(values, "cilium") == ""


@pytest.mark.parametrize("secrets", [[], ["hcloud:token"]])
@pytest.mark.usefixtures("no_hetzner")
def test_a_plain_token_gets_a_warning(secrets: list[str]) -> None:
    pulumi.runtime.set_all_config({"hcloud:token": "hush"}, secrets)

    for config in (ClusterConfig.load(pulumi.Config("oxide")), ClusterConfig.of("prod", {})):
        warnings = "\n".join(config.warnings)
        assert ("`pulumi config set --secret hcloud:token`" in warnings) == (not secrets)
        assert "hush" not in warnings


@pytest.mark.parametrize(
    ("key", "command"),
    [
        ("cilium.repository", "set --secret --path 'cilium.repository'`"),
        ("talos.patches.all[0]", "set --secret --path 'talos.patches.all[0]'`"),
        # It cannot be a secret.
        ("region", "set location`"),
    ],
)
def test_the_command_for_a_misspelt_secret_keeps_it_secret(key: str, command: str) -> None:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse({key: "hush"}, secret_keys=[key])

    assert str(raised.value).endswith(command)


def test_no_command_is_suggested_that_replaces_a_whole_secret() -> None:
    values = {"secretKey": "hush", "backup.bucket": BUCKET}

    assert "pulumi config set" not in _messages(values, "backup", texts=["backup"])


@pytest.mark.parametrize(
    "values",
    [
        {"cilium.chart": "https://example.com/$TOKEN/cilium.tgz"},
        {"cilium.chart": "oci://example.com/$TOKEN/cilium", "cilium.repository": "https://a"},
        {"cilium.gatewayApiManifest": "https://example.com/${TOKEN}/crds.yaml"},
        {"backup.restoreFrom": "https://example.com/$TOKEN/etcd.db"},
        {"backup.restoreFrom": "s3://etcd/$TOKEN/", "backup.bucket": BUCKET},
        {"backup.restoreFrom": "s3://me:$TOKEN@etcd/prod/latest", "backup.bucket": BUCKET},
    ],
)
def test_a_variable_in_a_url_is_not_expanded_in_messages(
    values: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TOKEN", "hush" * 30)

    assert "has 1 problem" in _messages(values)
    assert "hush" not in _messages(values)


def test_a_failed_download_shows_no_credentials(tmp_path: Path) -> None:
    with serving_files(tmp_path) as root:
        reason = unavailable_reason("", f"{root}/hush/a.yaml#sha256={'0' * 64}", None)

    assert "a.yaml cannot be downloaded" in str(reason)
    assert "hush" not in str(reason)


def _unignored_files(directory: Path) -> list[str]:
    """The files that `git add` would add."""
    subprocess.run(["git", "init", "-q"], cwd=directory, check=True)
    command = ["git", "ls-files", "--others", "--exclude-standard"]
    return subprocess.check_output(command, cwd=directory, text=True).split()


@pytest.mark.parametrize("directory", ["backups/etcd", "."])
def test_git_ignores_etcd_snapshots(directory: str, tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_text("/private")
    snapshots = tmp_path / directory

    for _ in range(2):
        make_directory(str(snapshots))
    (snapshots / ".oxide-abcd1234").mkdir()
    for name in ("prod-1.db", "prod.snap-0123456789ab", ".oxide-abcd1234/plain", "notes.md"):
        (snapshots / name).touch()
    (tmp_path / "private").touch()

    assert _unignored_files(tmp_path) == [".gitignore", str(Path(directory, "notes.md"))]
    assert (snapshots / ".gitignore").read_text().count("*.db") == 1


@pytest.mark.parametrize("project", [ROOT, ROOT / "template"], ids=["checkout", "template"])
def test_git_ignores_the_credential_files_that_the_manual_uses(
    project: Path, tmp_path: Path
) -> None:
    (tmp_path / ".gitignore").write_text((project / ".gitignore").read_text())
    for name in ("ci.yaml", "people.yaml", "tailscale.yaml", "etcd.db.part", "secrets.yaml"):
        (tmp_path / name).touch()

    assert _unignored_files(tmp_path) == [".gitignore"]
