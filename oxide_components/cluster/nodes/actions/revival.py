"""Restart a node's kubelet or etcd after failures from which they do not recover by themselves."""

import math
import time
from collections.abc import Callable
from contextlib import suppress

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.stale_nodes import delete_pods_on, pod_deletion_command
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.nodes.polling import is_api_down, revive_kubelet
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.progress import log_warning

REGISTRATION_TIMEOUT = 20.0
"""Seconds for which a Node object can be missing before Oxide restarts the kubelet."""


class Revival:
    """Restarts a node's failed services without changing its config. A worker has no `endpoint`."""

    def __init__(
        self,
        talosctl: Talosctl,
        api: KubernetesApi,
        machine: TalosNode,
        endpoint: Endpoint | None,
        urn: str | None,
        *,
        is_new: bool,
    ) -> None:
        self._talosctl = talosctl
        self._api = api
        self._machine = machine
        self._endpoint = endpoint
        self._urn = urn
        self._name = machine.name
        self._missing_since: float | None = None
        self._should_be_registered = not is_new
        """
        For a new node, true once its kubelet runs. It can take over the Node of the previous
        server, which the cloud controller then deletes.
        """

    def start_services(self, may_reboot: Callable[[], bool]) -> bool:
        """Restart the kubelet or etcd if Talos has given up. Return whether the node rebooted."""
        with suppress(TalosError):
            self._should_be_registered |= revive_kubelet(self._machine, self._urn).is_running
            if self._endpoint and (service := self._machine.service("etcd")).is_given_up:
                if etcd.has_data(self._talosctl, self._endpoint) and self._has_pods():
                    return False
                if not may_reboot():
                    return False
                log_warning(self._urn, f"rebooting {self._name} to restart etcd: {service.event}")
                # Only a reboot restarts etcd.
                self._machine.reboot()
                return True
        return False

    def registered_node(self) -> KubeNode | None:
        """Return the Node object. If repeated calls find none, restart the kubelet to register."""
        kube_node = self._api.node(self._name)
        now = time.monotonic()
        if kube_node is not None or not self._should_be_registered:
            self._missing_since = None
        elif self._missing_since is None:
            self._missing_since = now
        elif now - self._missing_since >= REGISTRATION_TIMEOUT:
            self._register_again()
            # Restart only once: if the kubelet still does not register, the cause is elsewhere.
            self._missing_since = math.inf
        return kube_node

    def _register_again(self) -> None:
        try:
            # The new Node can get another pod CIDR.
            delete_pods_on(self._api, self._name)
            remedy = "its pods were deleted, and its kubelet was restarted to register it again"
        except ApiUnavailableError as error:
            # Continue, because an admission webhook can fail until its pod on this node is back.
            remedy = (
                "its kubelet was restarted to register it again. Pods with outdated IP addresses "
                f"may remain: {error}. Check the cluster's admission webhooks and policies, then "
                f"run `{pod_deletion_command(self._name)}`"
            )
        self._machine.run_once("service", "kubelet", "restart")
        log_warning(self._urn, f"{self._name} had no Node object in Kubernetes; {remedy}")

    def _has_pods(self) -> bool:
        """Return whether pods may be running on the node; False if the Kubernetes API is down."""
        if is_api_down(self._api, self._name):
            return False
        with suppress(ApiUnavailableError):
            node = self._api.node(self._name)
            return node is not None and not node.is_cordoned_by_oxide
        return True
