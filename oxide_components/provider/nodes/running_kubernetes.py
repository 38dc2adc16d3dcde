"""
Determine the Kubernetes version for new servers: the one that the API servers already run.

It cannot be a resource output: `KubernetesVersion` runs after the servers are created, and an
earlier resource's output would be stale after the upgrade, so the next run would show a change.
`RunningKubernetes` therefore never reports a diff. It stores the version in its inputs, which
Pulumi saves in every run, and the program reads it through an invoke.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.cluster.nodes.running_kubernetes import (
    RunningKubernetesProps,
    assumed_version,
    first_start_advice,
    oldest_api_server,
)
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import dump, is_known
from oxide_components.engine.resource import Resource
lazy from oxide_components.engine.dependencies import without_dependencies
lazy from oxide_components.messages.config_commands import set_command


class RunningKubernetesLifeCycle(LifeCycle[RunningKubernetesProps]):
    """Queries the control planes in every run, until all of them run the desired version."""

    def __init__(self) -> None:
        self._checked: dict[str | None, str] = {}
        """The version for new servers, by URN. `with_defaults` stores it, and `call` returns it."""

    def with_defaults(
        self, olds: RunningKubernetesProps | None, news: RunningKubernetesProps
    ) -> RunningKubernetesProps:
        running = olds.running if olds else ""
        if not is_known(news.version):
            return replace(news, running=running)
        if olds and olds.version == running == news.version and not _adds_control_plane(olds, news):
            seen: str | None = running
        else:
            seen = oldest_api_server(news, is_new=not olds)
        self._checked[news.urn] = seen or (olds and assumed_version(olds, news)) or news.version
        return replace(news, running=seen or running)

    def check(
        self, olds: RunningKubernetesProps | None, news: RunningKubernetesProps
    ) -> Iterable[str]:
        """Reject a new version for a cluster that cannot start its first one."""
        if olds is None or not is_known(news.version) or not news.running:
            return []
        is_new = news.version not in (olds.version, news.running)
        if not (is_new and (advice := first_start_advice(olds))):
            return []
        revert = set_command("kubernetesVersion", news.running)
        return [
            f"oxide:kubernetesVersion: {news.version} cannot be installed, because Kubernetes has "
            f"never started, and an upgrade needs its API. {advice}. If {news.running} has images, "
            f"run {revert} and `pulumi up` instead, and change the version once the cluster runs"
        ]

    def call(self, props: RunningKubernetesProps) -> dict[str, Any]:
        # Query the cluster if `--target` made Pulumi skip this resource's `check`.
        version = self._checked.get(props.urn) or oldest_api_server(props, is_new=False)
        return {"version": version or props.version}


class RunningKubernetes(Resource[RunningKubernetesProps], life_cycle=RunningKubernetesLifeCycle):
    """A resource whose `for_new_servers` is the API servers' version before this update."""

    def __init__(
        self, name: str, props: RunningKubernetesProps, opts: pulumi.ResourceOptions
    ) -> None:
        super().__init__(name, props, opts)
        if pulumi.runtime.is_dry_run() or not props.held:
            # Omit these arguments: an unknown one would make all machine configs unknown.
            props = replace(props, talosconfig="", control_planes=())
        result = pulumi.runtime.invoke_output(
            self.type_token,
            without_dependencies({**dump(props), "urn": self.urn}),
            pulumi.InvokeOutputOptions(parent=self),
        )
        # Fall back to the desired version: Pulumi's mocks return nothing by default.
        version = result.apply(lambda answer: (answer or {}).get("version") or props.version)
        self.for_new_servers: pulumi.Output[str] = without_dependencies(
            pulumi.Output.unsecret(version)
        )


def _adds_control_plane(olds: RunningKubernetesProps, news: RunningKubernetesProps) -> bool:
    """A new API server must not be older than those that a user has upgraded with talosctl."""
    return is_known(news.control_planes) and len(news.control_planes) > len(olds.control_planes)
