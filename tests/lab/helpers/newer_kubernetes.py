"""Kubernetes one minor version beyond the tested range, which only the soak installs."""

from lab.tools.catalog import upstream_tools
from lab.tools.install import install


def install_newer_kubernetes() -> str:
    """Return its version. A build on first use takes longer than an update may."""
    (tool,) = (tool.name for tool in upstream_tools() if tool.module.name == "newer-kubernetes")
    install({tool})
    return tool.removeprefix("kubernetes-v")
