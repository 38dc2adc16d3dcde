"""The rescue system's host key is not verified, so it must not see the user's own SSH keys."""

from unittest.mock import Mock

import paramiko
import pytest

from lab.hetzner.rescue import _SshServer
from oxide_components.clients.hetzner import rescue_system


@pytest.fixture
def users_key():
    return paramiko.ECDSAKey.generate()


@pytest.fixture
def run_script(users_key, tmp_path, monkeypatch):
    """Run a script on a server that accepts only the user's key."""
    ssh = _SshServer(("127.0.0.1", 0), [users_key.get_base64()], lambda _: ("", 0), lambda _: True)
    server = Mock()
    server.public_net.ipv4.ip, port = ssh.server_address
    monkeypatch.setattr(rescue_system, "RESCUE_PORT", port)
    monkeypatch.setattr(rescue_system, "_BOOT_TIMEOUT", 0)
    monkeypatch.setenv("HOME", str(tmp_path))
    yield lambda key: rescue_system.run_script(server, key, "true", None, Mock())
    ssh.end()


def test_keys_from_the_home_directory_and_the_agent_are_not_offered(
    run_script, users_key, tmp_path, monkeypatch
):
    (tmp_path / ".ssh").mkdir()
    users_key.write_private_key_file(str(tmp_path / ".ssh" / "id_ecdsa"))
    monkeypatch.setattr(paramiko.client, "Agent", lambda: Mock(get_keys=lambda: [users_key]))

    with pytest.raises(rescue_system.SilentServerError, match="Authentication failed"):
        run_script(paramiko.ECDSAKey.generate())
    assert run_script(users_key) is None
