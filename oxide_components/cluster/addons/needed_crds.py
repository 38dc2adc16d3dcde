"""Finds the Helm values that create custom resources whose CRDs Oxide does not install."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kinds import CustomResourceDefinition
from oxide_components.common.formats.paths import as_text
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.properties import record
from oxide_components.settings.policy import never_failing

_PROMETHEUS: Final = "the Prometheus Operator"
_CERTIFICATES: Final = ("certificates.cert-manager.io", "cert-manager")

_CRDS: Final = {
    ("serviceMonitor.enabled", "true"): ("servicemonitors.monitoring.coreos.com", _PROMETHEUS),
    ("podMonitor.enabled", "true"): ("podmonitors.monitoring.coreos.com", _PROMETHEUS),
    ("prometheusRule.enabled", "true"): ("prometheusrules.monitoring.coreos.com", _PROMETHEUS),
    ("auto.method", "certmanager"): _CERTIFICATES,
    ("tls.type", "cert-manager"): _CERTIFICATES,
}
"""Maps the last two keys of a Helm value's path, and the value, to a CRD and its source."""


@record
class NeededCrd:
    setting: str
    value: str
    name: str
    source: str

    def warning(self, *, is_new_cluster: bool) -> str:
        missing = "the cluster does not have"
        if is_new_cluster:
            missing = "a new cluster has only if a manifest in talos.patches installs it"
        return (
            f"oxide:{self.setting}: {self.value} needs the CRD {self.name}, which {missing}. "
            "Without it, the Helm release fails or omits the object; remove this value until you "
            f"have installed {self.source}"
        )


@never_failing()
def needed_crds(path: str, values: Mapping[str, Any]) -> Iterator[NeededCrd]:
    """
    Yield the CRDs that Helm values require.

    `path` is the setting that holds `values`, such as `cilium.values`.
    """
    if as_text(values.get("enabled")) == "false":
        return
    parent = path.rpartition(".")[2]
    for key, value in values.items():
        if isinstance(value, Mapping):
            yield from needed_crds(f"{path}.{key}", value)
        elif crd := _CRDS.get((f"{parent}.{key}", as_text(value))):
            name, source = crd
            yield NeededCrd(setting=f"{path}.{key}", value=as_text(value), name=name, source=source)


def warn_of_missing(api: KubernetesApi, crds: Sequence[NeededCrd], urn: str | None) -> None:
    """Report the CRDs that are missing. Only warn, because the same program may install the CRD."""
    for crd in crds:
        if api.get(CustomResourceDefinition, crd.name) is None:
            log_warning(urn, crd.warning(is_new_cluster=False))
