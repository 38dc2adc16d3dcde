"""Builders that do not reach the rescue system, over SSH to the emulated Hetzner."""

import socket
import subprocess
from collections.abc import Iterator

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner import rescue_system
from oxide_components.clients.hetzner.account import Account
from oxide_components.provider.hetzner.image_resource import TalosImage
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.hetzner_project import Hetzner

BASE_IMAGE = "rescue_boots_base_image"
NO_RESPONSE = "rescue_never_answers"
EMPTY_SCHEMATIC = "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba"
IMAGE = {
    "cluster_name": "demo",
    "uid": "0123",
    "architecture": "x86",
    "talos_version": "v1.14.8",
    "location": "nbg1",
    "schematic_id": EMPTY_SCHEMATIC,
}


@pytest.fixture
def hetzner(monkeypatch: pytest.MonkeyPatch) -> Iterator[Hetzner]:
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        port = reserved.getsockname()[1]
        monkeypatch.setattr(rescue_system, "RESCUE_PORT", port)
        monkeypatch.setattr(rescue_system, "_BOOT_TIMEOUT", 0)
        with running(Settings(token=TOKEN, action_seconds=0, rescue_port=port)) as url:
            this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
            project = Hetzner(url)
            yield project
            assert project.names() == project.client.ssh_keys.get_all() == []


def _snapshots(hetzner: Hetzner) -> int:
    return len(hetzner.client.images.get_all(label_selector="cluster=demo"))


@pytest.mark.parametrize("fault", [BASE_IMAGE, NO_RESPONSE])
def test_a_second_builder_writes_the_image_if_the_first_misses_rescue_mode(
    hetzner: Hetzner, fault: str
) -> None:
    hetzner.plan_fault({"kind": fault})

    Engine(TalosImage).up(IMAGE)

    assert (hetzner.orders(), _snapshots(hetzner)) == (2, 1)


@pytest.mark.parametrize(
    ("faults", "message"),
    [
        ([BASE_IMAGE, BASE_IMAGE], "booted its base image.*again later"),
        ([NO_RESPONSE, BASE_IMAGE], "again later"),
        ([NO_RESPONSE, NO_RESPONSE], "may connect to port"),
    ],
)
def test_the_build_fails_after_two_builders_miss_rescue_mode(
    hetzner: Hetzner, faults: list[str], message: str
) -> None:
    for fault in faults:
        hetzner.plan_fault({"kind": fault})

    with pytest.raises(FailedError, match=message):
        Engine(TalosImage).up(IMAGE)
    assert (hetzner.orders(), _snapshots(hetzner)) == (2, 0)


def test_a_failed_download_gets_no_second_builder(hetzner: Hetzner) -> None:
    with pytest.raises(FailedError, match=r"404.*Check talosVersion"):
        Engine(TalosImage).up({**IMAGE, "talos_version": "v1.14.99"})
    assert hetzner.orders() == 1


@pytest.mark.usefixtures("hetzner")
def test_a_broken_connection_is_not_blamed_on_the_settings(monkeypatch):
    monkeypatch.setattr("lab.hetzner.rescue.run", lambda *_, **__: ("curl: (18) closed", 1))

    with pytest.raises(FailedError, match=r"closed\)\. Run `pulumi up` again$"):
        Engine(TalosImage).up(IMAGE)


@pytest.mark.parametrize(
    ("hostname", "status", "output"), [("rescue", 0, "written\n"), ("rescue-x86", 113, "")]
)
def test_bash_runs_the_script_only_in_the_rescue_system(
    hostname: str, status: int, output: str
) -> None:
    script = f"hostname() {{ echo {hostname}; }}\n{rescue_system._HOST_CHECK}echo written"
    command = ["bash", "-euo", "pipefail", "-s"]

    process = subprocess.run(command, input=script, capture_output=True, text=True, check=False)

    assert (process.returncode, process.stdout) == (status, output)
