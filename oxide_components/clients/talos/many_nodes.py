"""
Query many nodes with one talosctl process, because starting talosctl takes longer than a Talos API
request.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.grouping import grouped

from .controllers import LOG, UNKNOWN_FORMAT, Failure, LogFormatError, failures_in
from .node_api import schematic_in
from .talosctl import Talosctl, TalosError
from .volume_status import VolumeStatus, volume_of


class TalosNodes:
    """
    Queries several nodes with one talosctl call. Each method returns a dict whose keys are the
    nodes' private IP addresses.

    talosctl queries the nodes in sequence, so one hanging node fails the whole call with a
    TalosError.
    """

    def __init__(
        self, talosctl: Talosctl, addresses: Sequence[str], control_planes: Sequence[Endpoint]
    ) -> None:
        self._talosctl = talosctl
        self._addresses = addresses
        # Pass all endpoints: talosctl uses whichever it can connect to.
        self._endpoints = ",".join(endpoint.address for endpoint in control_planes)

    def configs(self) -> dict[str, str]:
        return {
            resource["node"]: str(resource["spec"])
            for resource in self._get("machineconfig", "v1alpha1")
        }

    def versions(self) -> dict[str, str]:
        return {resource["node"]: resource["spec"]["version"] for resource in self._get("version")}

    def stages(self) -> dict[str, str]:
        return {status["node"]: status["spec"]["stage"] for status in self._get("machinestatus")}

    def schematics(self) -> dict[str, str]:
        """
        Return the Image Factory schematic ID of each node. The ID is empty if the node's image is
        not from the Image Factory.
        """
        extensions = self._get("extensions")
        return {
            address: schematic_in(
                extension for extension in extensions if extension["node"] == address
            )
            for address in self._addresses
        }

    def volumes(self) -> dict[str, list[VolumeStatus]]:
        volumes: dict[str, list[VolumeStatus]] = {}
        for resource in self._get("volumestatus"):
            volumes.setdefault(resource["node"], []).append(volume_of(resource))
        return volumes

    def config_failures(self) -> dict[str, list[Failure]]:
        nodes = ",".join(self._addresses)
        log = self._talosctl.run("logs", LOG, "--tail=500", node=nodes, endpoint=self._endpoints)
        lines = grouped(log.splitlines(), lambda line: line.partition(": ")[0])
        addresses = lines.keys() & self._addresses
        if log.strip() and not addresses:
            raise LogFormatError(UNKNOWN_FORMAT)
        return {address: failures_in("\n".join(lines[address])) for address in addresses}

    def _get(self, *resource: str) -> list[dict[str, Any]]:
        nodes = ",".join(self._addresses)
        text = self._talosctl.run(
            "get", *resource, "-o", "json", node=nodes, endpoint=self._endpoints
        )
        with suppress(ValueError):
            return list(_documents(text))
        # Omit the parser's message, which could quote a machine config.
        raise TalosError(f"talosctl get {resource[0]}: the output is not JSON")


def _documents(text: str) -> Iterator[dict[str, Any]]:
    """Parse talosctl's output, which is a stream of JSON objects."""
    decoder = json.JSONDecoder()
    while text := text.lstrip():
        document, end = decoder.raw_decode(text)
        yield document
        text = text[end:]
