"""Compare the Gateway API CRDs with those of the cluster, and apply them."""

from collections.abc import Mapping, Sequence
from typing import Final

from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    AdmissionPolicyError,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.kinds import CustomResourceDefinition
from oxide_components.common.facts.versions import parse
from oxide_components.common.process.progress import log_info, log_warning, wait_until
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.errors import OxideError

from .definitions import missing_reason
from .gateway_source import OFFICIAL, SOURCE_URL, definitions, shown

_VERSION: Final = "gateway.networking.k8s.io/bundle-version"
_CHANNEL: Final = "gateway.networking.k8s.io/channel"

_ALWAYS_V1: Final = ("gatewayclasses", "gateways", "grpcroutes", "httproutes")
_NEEDED_AS_V1: Final[Mapping[str, Sequence[str]]] = {
    "v1.3.0": _ALWAYS_V1,
    "v1.4.1": _ALWAYS_V1,
    "v1.6.1": (*_ALWAYS_V1, "backendtlspolicies", "referencegrants", "tlsroutes"),
}
"""Without their version v1, Cilium's operator starts no Gateway controller (`RequiredGVKs`)."""


@record
class GatewayApiProps(Properties):
    """The version and source of a cluster's Gateway API CRDs."""

    version: str
    """Version of the Gateway API, such as v1.4.1."""
    manifest: str | None = None
    """
    The path of a YAML file with the CRDs, or the URL of such a file, ending in `#sha256=CHECKSUM`.
    If None, the CRDs are downloaded from kubernetes-sigs/gateway-api.
    """
    digest: str | None = None
    """
    The SHA-256 of the file `manifest`, if it is a local file. It makes a change of the file's
    content trigger an update.
    """
    kubeconfig: Secret = ""
    restores: int | None = None
    """Changes after a restore, whose snapshot can lack the CRDs or have older ones."""


def new_cluster_reason(version: str, source: str, urn: str | None) -> str | None:
    """Return an error message if the CRDs of `source` alone are too old for Cilium, else None."""
    if source == OFFICIAL:
        return None
    return outdated_reason(GatewayApiProps(version=version, manifest=source, urn=urn))


class _DeniedError(OxideError):
    """An admission policy rejects a CRD that Cilium needs."""


def outdated_reason(props: GatewayApiProps) -> str | None:
    """Name the CRDs with which Cilium could not work after the update. Warn of omitted ones."""
    try:
        lacking = _crds_without_v1(props)
        provided = {
            definition.name.partition(".")[0]: definition
            for definition in definitions(props.version, props.manifest, props.urn)
        }
    except OxideError:
        return None
    kept, applied, omitted = [], [], []
    for kind, installed in lacking.items():
        if kind not in provided:
            omitted.append(kind)
        elif not provided[kind].serves("v1"):
            applied.append(kind)
        elif installed and _kept_reason(installed.annotations, provided[kind].annotations):
            kept.append(kind)
    _warn_of_omitted(props, omitted)
    harm = "lack the version v1, without which Cilium serves no Gateway"
    if applied:
        return (
            f"cilium.gatewayApiManifest: the CRDs {', '.join(applied)} in {shown(props.manifest)} "
            f"{harm}. Use the CRDs of Gateway API {props.version}, or remove the setting"
        )
    if kept:
        files = " ".join(
            f"-f {SOURCE_URL.format(props.version, 'experimental', kind)}" for kind in kept
        )
        return (
            f"the cluster's experimental Gateway API CRDs {', '.join(kept)} {harm}. Oxide does not "
            "replace them, because the standard channel would remove fields. Run "
            f"`kubectl apply --server-side --force-conflicts {files}`, and then `pulumi up`"
        )
    return None


def _warn_of_omitted(props: GatewayApiProps, omitted: Sequence[str]) -> None:
    """Only warn, because the same program may install the CRDs."""
    if omitted:
        log_warning(
            props.urn,
            f"cilium.gatewayApiManifest: {shown(props.manifest)} lacks the CRDs "
            f"{', '.join(omitted)}, without which Cilium serves no Gateway. Add those of Gateway "
            f"API {props.version}, unless you install them in another way",
        )


def _crds_without_v1(props: GatewayApiProps) -> dict[str, CustomResourceDefinition | None]:
    """Return each needed kind that the cluster does not serve as v1, with its CRD if it has one."""
    kinds = _NEEDED_AS_V1.get(props.version, ())
    if not props.kubeconfig:
        return dict.fromkeys(kinds)
    api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
    installed = {
        kind: api.get(CustomResourceDefinition, f"{kind}.gateway.networking.k8s.io")
        for kind in kinds
    }
    return {kind: crd for kind, crd in installed.items() if not (crd and crd.serves("v1"))}


def denied_reason(props: GatewayApiProps) -> str | None:
    """Apply the CRDs as a dry run. Other errors may be temporary, so the update reports them."""
    try:
        api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
        for definition in definitions(props.version, props.manifest, props.urn):
            _apply_or_keep(api, definition, is_trial=True)
    except OxideError as error:
        return str(error) if isinstance(error, _DeniedError) else None
    return None


def install(props: GatewayApiProps) -> None:
    """Apply the CRDs, and wait until they are established."""
    api = KubernetesApi(props.kubeconfig)
    applied = []
    for definition in definitions(props.version, props.manifest, props.urn):
        if reason := _apply_or_keep(api, definition):
            log_warning(props.urn, f"CRD {definition.name} was not updated: {reason}")
        else:
            applied.append(definition.name)

    def first_missing() -> str | None:
        return next(filter(None, (missing_reason(api, name) for name in applied)), None)

    # The API server establishes each CRD in less than a second.
    wait_until("the Gateway API", props.urn, 120, first_missing, interval=0.5)
    log_info(props.urn, f"Gateway API {props.version}: applied {len(applied)} CRDs")


def _apply_or_keep(
    api: KubernetesApi, definition: CustomResourceDefinition, *, is_trial: bool = False
) -> str | None:
    """Apply a CRD, or return the reason why the cluster keeps the CRD that it has."""
    installed = api.get(CustomResourceDefinition, definition.name)
    present = installed.annotations if installed else {}
    wanted = definition.annotations
    if reason := _kept_reason(present, wanted):
        return reason
    try:
        api.apply(definition, is_trial=is_trial)
    except AdmissionPolicyError as error:
        if _VERSION in wanted and present.get(_VERSION) == wanted[_VERSION]:
            return (
                f"the cluster already has version {wanted[_VERSION]}, and the admission policy "
                f"{error.policy} does not allow the {wanted.get(_CHANNEL)} channel's CRD"
            )
        raise _DeniedError(
            f"the cluster's admission policy {error.policy} rejects the Gateway API CRD "
            f"{definition.name} that Cilium needs. To disable the policy, run `kubectl delete "
            f"validatingadmissionpolicybinding {error.binding}`, and then `pulumi up`"
        ) from None
    return None


def _kept_reason(present: Mapping[str, str], wanted: Mapping[str, str]) -> str:
    present_version, wanted_version = (
        parse(markers.get(_VERSION, "").removeprefix("v")) for markers in (present, wanted)
    )
    if present_version and wanted_version and present_version.numbers > wanted_version.numbers:
        return (
            f"the cluster has version {present[_VERSION]}, which is newer than {wanted[_VERSION]}"
        )
    if present.get(_CHANNEL) == "experimental" and wanted.get(_CHANNEL) == "standard":
        return (
            "the cluster has this CRD from the experimental channel, and the standard channel's "
            "CRD would remove fields"
        )
    return ""
