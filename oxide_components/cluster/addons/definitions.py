"""Wait until a CRD is established, before creating custom resources of its kind."""

import asyncio
import time
from typing import Final

import pulumi

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.kinds import CustomResourceDefinition
from oxide_components.common.process.progress import is_interrupted
from oxide_components.errors import OxideError

_INTERVAL: Final = 1.0


def missing_reason(api: KubernetesApi, definition: str) -> str | None:
    """Return why the named CRD is not established yet, or None once it is."""
    try:
        crd = api.get(CustomResourceDefinition, definition)
    except ApiUnavailableError as error:
        return str(error)
    return None if crd and crd.has_condition("Established") else f"{definition} is not established"


def once_defined(
    logical_name: str, definition: str, source: str, kubeconfig: pulumi.Input[str], timeout: float
) -> pulumi.ResourceHookBinding:
    """
    Return a Pulumi hook that delays the creation of a custom resource until its CRD is established.

    `definition` is the CRD's name. `source` is the controller that creates the CRD, and is only
    used in messages.
    """

    async def wait(_args: pulumi.ResourceHookArgs) -> None:
        api = KubernetesApi(str(await pulumi.Output.from_input(kubeconfig).future()))
        end = time.monotonic() + timeout
        reported = None
        while reason := await asyncio.to_thread(missing_reason, api, definition):
            if is_interrupted():
                raise OxideError(f"interrupted while waiting for {source}: {reason}")
            if time.monotonic() >= end:
                raise OxideError(
                    f"{source} has not created its CRDs within {timeout:.0f} s: {reason}; check "
                    "the logs of its pods, then run `pulumi up` again"
                )
            if reason != reported:
                pulumi.log.info(f"waiting for {source}: {reason}", ephemeral=True)
                reported = reason
            # Sleep in the event loop: a sleeping thread would keep running after Ctrl-C.
            await asyncio.sleep(_INTERVAL)

    hook = pulumi.ResourceHook(f"{logical_name}-once-defined", wait)
    return pulumi.ResourceHookBinding(before_create=[hook])
