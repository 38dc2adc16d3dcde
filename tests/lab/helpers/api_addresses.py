"""Reads a cluster's API endpoints: the kubeconfig's contexts and the load balancer's targets."""

import yaml

from oxide_components.common.facts.naming import api_load_balancer_name
from tests.lab.helpers.stacks import Stack


def api_contexts(stack: Stack) -> dict[str, str]:
    """
    The server of each context in the `kubeconfig` output. The key '' has the current context's.
    """
    parsed = yaml.safe_load(stack.outputs()["kubeconfig"])
    servers = {entry["name"]: entry["cluster"]["server"] for entry in parsed["clusters"]}
    by_context = {
        context["name"]: servers[context["context"]["cluster"]] for context in parsed["contexts"]
    }
    return {**by_context, "": by_context[parsed["current-context"]]}


def balancer_targets(stack: Stack) -> list[str]:
    """Names of the servers behind the API's load balancer, sorted."""
    balancer = stack.cloud.load_balancers.get_by_name(api_load_balancer_name(stack.name))
    assert balancer is not None
    names = {server.id: server.name for server in stack.cloud.servers.get_all()}
    return sorted(names[target.server.id] for target in balancer.targets or [])
