"""The report of `make acceptance` names a failure's cause, but no secret and no public address."""

import base64
import json
import sys

import pytest

from oxide_components.errors import OxideError
from tests.acceptance.privacy import Privacy
from tests.acceptance.report import Report
from tests.acceptance.steps import Recorder
from tests.acceptance.stopping import Stop, StoppedError
from tests.acceptance.workspace import Workspace

TOKEN = "k7" * 32
JOIN_TOKEN = "ab12cd.0123456789abcdef"


@pytest.fixture
def recorder(tmp_path, monkeypatch) -> Recorder:
    secret = {
        "4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270",
        "plaintext": json.dumps({"token": JOIN_TOKEN, "mode": "wireguard"}),
    }
    resource = {"urn": "a::b", "type": "talos:Secrets", "outputs": {"secrets": secret}}
    state = json.dumps({"deployment": {"resources": [resource]}})
    scripts = {"pulumi": f"echo '{state}'", "oxide": "echo 'your address is 203.0.113.7'; exit 1"}
    (tmp_path / "bin").mkdir()
    for name, script in scripts.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o700)
    (tmp_path / "passphrase").write_text("passphrase")
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    workspace = Workspace(tmp_path, Stop(600))
    return Recorder(workspace, Report("api"), Privacy([TOKEN], {}), tmp_path / "report.md")


@pytest.mark.parametrize(
    ("text", "public"),
    [
        ("allows 203.0.113.7/32, 2a02:810d:4b:1::/64.", "allows [address 1]/32, [address 2]/64."),
        ("tcp 192.168.1.5:4711->5.6.7.8:50000", "tcp [address 1]:4711->[address 2]:50000"),
        ("tcp [2001:DB8::a:1]:443: reset", "tcp [[address 1]]:443: reset"),
        ("from:2001:db8:1:2:3:4:5:6: denied", "from:[address 1]: denied"),
        (r"\n203.0.113.7 is ::ffff:203.0.113.7.", r"\n[address 1] is ::ffff:[address 1]."),
        (f"Bearer {TOKEN[:20]}...", "Bearer [secret]..."),
        (base64.b64encode(TOKEN.encode()).decode(), "[secret]"),
        ("proxy http://me:pw@proxy:3128", "proxy http://[secret]@proxy:3128"),
        ("hunter-two or s3-key-1 is wrong", "[secret] or [secret] is wrong"),
    ],
)
def test_secrets_and_addresses_are_hidden(text, public):
    settings = {
        "talos.patches.all[0]": "{auth: {password: hunter-two}}",
        "backup.bucket.secretKey": "s3-key-1",
    }
    assert Privacy([TOKEN], settings).public(text) == public


def test_text_that_resembles_a_secret_or_public_ip_is_not_masked():
    text = (
        "2026-12-31T21:59:51Z v1.14.9 10.0.0.11:2379: urn:pulumi:acceptance::oxide::hcloud:index "
        f"factory.talos.dev/hcloud-installer/{'376f' * 16}:v1.14.9 /boot/B/initramfs.xz"
    )
    assert Privacy([TOKEN], {}).public(text) == text


def test_a_failure_is_written_to_the_report_before_the_next_step(recorder):
    noise = "warning: something else\n" * 300
    with recorder.step("upgrade", ends_run=False):
        raise OxideError(f"{noise}error: wireguard rejects {JOIN_TOKEN} of 203.0.113.7\n{noise}")

    text = recorder.file.read_text()
    assert "error: wireguard rejects [secret] of [address 1]" in text
    assert "your address is [address 1]" in text
    assert not recorder.report.has_passed


def test_the_time_limit_interrupts_a_command_and_ends_the_run(recorder):
    workspace = Workspace(recorder.workspace.directory, Stop(0.5))
    with pytest.raises(StoppedError), recorder.step("wait", ends_run=False):
        workspace.run(sys.executable, "-c", "import time; time.sleep(60)")

    assert "stopped at the time limit" in recorder.file.read_text()
