"""The features of this machine's kernel, which real nodes share."""

import subprocess
from functools import cache


@cache
def has_wireguard() -> bool:
    """Tries to create a link in a network namespace that ends with the command."""
    command = ["unshare", "--net", "ip", "link", "add", "probe", "type", "wireguard"]
    try:
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False
