"""The extra steps of a node update during a CA rotation."""

import base64
import time
from functools import partial

from oxide_components.clients.kubernetes import restarts
from oxide_components.cluster.machine_config.config_diff import documents_by_name, load_documents
from oxide_components.cluster.machine_config.secret_drift import stage_of
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.common.facts.rotation import Pass, Stage
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.common.process.progress import log_warning

from .managed_node import ManagedNode

SETTLE = 1.5
"""Seconds to wait for Talos to notice a changed config."""


def follow_up(node: ManagedNode) -> None:
    """Run the steps that follow a config change of a CA rotation. They are safe to repeat."""
    view = node.view
    config = node.wanted.config
    if (stage := stage_of(config)) == Stage():
        return
    if not view.is_control_plane:
        if view.is_new or (view.recorded and view.recorded.journal):
            _request_certificate(node)
    elif stage.last_pass == Pass.ISSUE and _is_last_control_plane(node):
        _restart_system_pods(node, config)


def _is_last_control_plane(node: ManagedNode) -> bool:
    names = [endpoint.name for endpoint in node.props.control_planes]
    return node.name == [name for name in names if name not in node.props.skip_nodes][-1]


def _request_certificate(node: ManagedNode) -> None:
    """
    Make a worker request a new Talos certificate and list of trusted CAs.

    A new or repaired worker is updated before the control planes, and caches their answer from the
    previous step for 12 hours. Talos asks again only after a config change, hence the dummy SAN.
    """
    node.report("renews its Talos certificate")
    live = node.machine.config()
    extra = "renewal.invalid"
    documents = load_documents(live)
    main = next(document for document in documents if document and "kind" not in document)
    machine = main["machine"]
    names = [name for name in machine.get("certSANs") or () if name != extra]
    for value in ([*names, extra], names):
        machine["certSANs"] = value
        node.machine.apply(go_yaml.dump_all(documents))
        time.sleep(SETTLE)


def _restart_system_pods(node: ManagedNode, config: str) -> None:
    """Restart kube-system now, because the workers' updates need Cilium and the CSR approver."""
    api = node.api
    timeout = node.props.node_timeout
    authority = value_at(documents_by_name(config)[""], "cluster.ca.crt")
    pem = base64.b64decode(str(authority)).decode()

    def switching_reason() -> str | None:
        return node.health.outdated_reason(node.name) or restarts.unpublished_reason(api, pem)

    wait_for("the new CA", node.urn, timeout, switching_reason)
    for name in restarts.workloads(api):
        wait_for(
            f"{name} in kube-system", node.urn, timeout, partial(restarts.restart, api, name, pem)
        )
    if advice := restarts.restart_advice(api):
        log_warning(node.urn, f"The API servers have switched to the new CA. {advice}")
