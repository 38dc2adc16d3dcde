"""A Helm repository on loopback that has the lab's Cilium chart in several versions."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from shutil import copytree

from lab import paths
from oxide_components.common.facts.versions import DEFAULT_CILIUM_VERSION
from tests.support.fakes.servers.serving import serving

_CHART = paths.ROOT / "lab" / "charts" / "cilium"


@contextmanager
def chart_repository(folder: Path, *versions: str) -> Iterator[str]:
    """Serve a repository from `folder` while the block runs, and yield its URL."""
    for version in versions:
        chart = copytree(_CHART, folder / version / "cilium")
        for file in (chart / "Chart.yaml", chart / "values.yaml"):
            file.write_text(file.read_text().replace(DEFAULT_CILIUM_VERSION, version))
        _helm("package", chart, "--destination", folder)
    _helm("repo", "index", folder)
    handler = partial(SimpleHTTPRequestHandler, directory=str(folder))
    with serving(ThreadingHTTPServer(("127.0.0.1", 0), handler)) as server:
        yield f"http://127.0.0.1:{server.server_port}"


def _helm(*arguments: str | Path) -> None:
    subprocess.run([paths.BIN / "helm", *arguments], check=True, capture_output=True)
