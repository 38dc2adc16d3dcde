"""CustomResourceDefinitions, which a cluster has to serve before it takes objects of their kinds."""

import asyncio
import time
from typing import Final

import pulumi

from oxide_components.engine.progress import is_interrupted
from oxide_components.errors import OxideError

from .api import ApiUnavailableError, KubernetesApi

DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

_INTERVAL: Final = 1.0


def missing_reason(api: KubernetesApi, definition: str) -> str | None:
    """None once the API server serves the kind, else why not."""
    try:
        found = api.call("GET", f"{DEFINITIONS}/{definition}") or {}
    except ApiUnavailableError as error:
        return str(error)
    conditions = (found.get("status") or {}).get("conditions") or []
    served = any(one["type"] == "Established" and one["status"] == "True" for one in conditions)
    return None if served else f"{definition} is not established"


def once_defined(
    logical_name: str, definition: str, source: str, kubeconfig: pulumi.Input[str], timeout: float
) -> pulumi.ResourceHookBinding:
    """Hooks with which an object is created as soon as `source`, a program in the cluster, has defined its kind."""

    async def wait(_args: pulumi.ResourceHookArgs) -> None:
        api = KubernetesApi(str(await pulumi.Output.from_input(kubeconfig).future()))
        end = time.monotonic() + timeout
        told = None
        while reason := await asyncio.to_thread(missing_reason, api, definition):
            if is_interrupted():
                raise OxideError(f"interrupted while waiting for {source}: {reason}")
            if time.monotonic() >= end:
                raise OxideError(
                    f"{source} has not defined its kinds within {timeout:.0f} s: {reason}; "
                    "see the log of its pods, then run `pulumi up` again"
                )
            if reason != told:
                pulumi.log.info(f"waiting for {source}: {reason}", ephemeral=True)
                told = reason
            # Not in a thread, which would outlive Ctrl-C.
            await asyncio.sleep(_INTERVAL)

    hook = pulumi.ResourceHook(f"{logical_name}-once-defined", wait)
    return pulumi.ResourceHookBinding(before_create=[hook])
