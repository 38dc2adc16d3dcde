"""A `SurveyedCluster` of any size, with pods and with volumes in each state."""

import io
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from datetime import date
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from tests.support.fakes.commands.surveyed_cluster import NAMES, SurveyedCluster, set_date
from tests.support.fakes.kubernetes.shop import SHOP, Shop

NODES = 10
PODS = 300
VOLUMES = 50
"""The numbers for the factor 1."""

_PVC = "kubernetes:core/v1:PersistentVolumeClaim"


class LargeCluster:
    """
    Of ten volumes, two have lost their PVC, one is on the wrong server and one is released.

    It changes the process only while a command runs, so several can exist at the same time.
    """

    def __init__(self, root: str, folder: Path, factor: int) -> None:
        self.counts = Counter[str]()
        """The `requests` to Kubernetes, and the `objects` that it has returned."""
        self._patches = _RepeatablePatches()
        self._output = io.StringIO()
        printed: Any = SimpleNamespace(readouterr=self._printed)
        with self._patches.applied():
            set_date(self._patches, date(2026, 12, 1))
            self._patches.setattr("tempfile.tempdir", str(folder))
            self.demo = SurveyedCluster(root, folder, self._patches, printed)
            self.shop = Shop(self.demo)
            self._patches.setattr(self.demo.kubernetes, "_read", self._read)
            for index in range(3, 3 + NODES * factor - len(NAMES)):
                self.demo.add_node(f"demo-worker-{index}")
            self._add_applications(factor)
        self._pods = defaultdict[str, list[dict[str, Any]]](list)
        for pod in self.demo.kubernetes.named(f"{SHOP}/pods").values():
            self._pods[pod["spec"]["nodeName"]].append(pod)

    def run(self, *arguments: str) -> tuple[int, str]:
        """Run `oxide`, and return its exit code and output."""
        with self._patches.applied(), redirect_stdout(self._output), redirect_stderr(self._output):
            return self.demo.run(*arguments)

    def _add_applications(self, factor: int) -> None:
        shop = self.shop
        workers = [node["name"] for node in self.demo.roster["nodes"] if node["role"] == "worker"]
        for index in range(VOLUMES * factor):
            self._add_database(index, *(workers[(index + step) % len(workers)] for step in (0, 1)))
        for index in range(PODS * factor - len(self.demo.kubernetes.named(f"{SHOP}/pods"))):
            shop.pod(f"web-{index}", "", workers[index % len(workers)])["spec"]["volumes"] = []
        for index in range(factor):
            shop.balancer(f"site-{index}")
            shop.served_service(f"site-{index}")

    def _add_database(self, index: int, node: str, other_node: str) -> None:
        shop = self.shop
        kind = {0: "lost", 1: "lost", 2: "misplaced", 3: "released"}.get(index % 10, "in use")
        name = f"db{index // 10}"
        claim = f"data-{name}-{index % 10}"
        holder = {"lost": node, "misplaced": other_node, "in use": node}.get(kind)
        volume = shop.volume(str(index), on=holder, **{"pvc-name": claim})
        shop.stateful_set(name, "data")
        if kind == "released":
            shop.pv(volume, "Released", "Retain", claim=claim)
        elif kind != "lost":
            shop.pv(volume, claim=claim)
            shop.claim(str(index), name=claim, volumeName=volume.name)
            metadata = {"uid": str(index), "namespace": "shop", "name": claim}
            self.demo.record(_PVC, claim, metadata=metadata)
            shop.attachment(node, pv=volume.name, name=volume.name)
            shop.pod(f"{name}-{index % 10}", claim, node)

    def _read(self, path: str, parameters: Any) -> dict[str, Any]:
        """Find a node's pods by an index, as an API server does."""
        field, _, node = parameters.get("fieldSelector", "").partition("=")
        if field == "spec.nodeName":
            response = {"items": self._pods[node]}
        else:
            response = self.demo._stored_read(path, parameters)
        self.counts.update(requests=1, objects=len(response.get("items", [response])))
        return response

    def _printed(self) -> SimpleNamespace:
        text = self._output.getvalue()
        self._output.seek(0)
        self._output.truncate()
        return SimpleNamespace(out=text, err="")


class _RepeatablePatches:
    """Stands in for a `MonkeyPatch`, and remembers its patches after it has undone them."""

    def __init__(self) -> None:
        self._patch = pytest.MonkeyPatch()
        self._calls: list[Callable[[], None]] = []

    def __getattr__(self, method: str) -> Callable[..., None]:
        def apply(*arguments: Any, **options: Any) -> None:
            self._calls.append(partial(getattr(self._patch, method), *arguments, **options))
            self._calls[-1]()

        return apply

    @contextmanager
    def applied(self) -> Iterator[None]:
        for call in self._calls:
            call()
        try:
            yield
        finally:
            self._patch.undo()


@contextmanager
def large_cluster(factor: int) -> Iterator[LargeCluster]:
    """The factor 1 gives 10 nodes, 300 pods and 50 volumes."""
    settings = Settings(token=TOKEN, action_seconds=0, requests_per_hour=0)
    with TemporaryDirectory() as folder, running(settings) as root:
        yield LargeCluster(root, Path(folder), factor)
