"""The failures that Oxide finds in Talos' controller log."""

import pytest

from oxide_components.clients.talos.controllers import failures_in
from oxide_components.clients.talos.talosctl import TalosError
from tests.support.fakes.nodes.controller_log import JSON_LINE, KUBELET, NO_SCHEME, TYPO, attempt

SERVICE = "k8s.KubeletServiceController"
BAD_DURATION = (
    "error writing kubelet credential provider configuration: error converting kubelet "
    'credentialprovider configuration from unstructured: time: unknown unit "d" in duration "1d"'
)


@pytest.mark.parametrize("escape", ["\x1b", "\\x1b"])
def test_a_failure_and_its_repair_are_found_with_coloured_levels(escape):
    def coloured(lines):
        log = "\n".join(lines).replace("ERROR", f"{escape}[31mERROR{escape}[0m")
        return log.replace("DEBUG", f"{escape}[35mDEBUG{escape}[0m")

    (failure,) = failures_in(coloured(attempt(KUBELET, TYPO)))

    assert failure.is_repeated
    assert failures_in(coloured(attempt(KUBELET, TYPO) + attempt(KUBELET))) == []


@pytest.mark.parametrize(
    "log", [JSON_LINE, "level=info msg=ready", '0 ERROR controller failed: x {"component": "c"}']
)
def test_a_log_in_an_unknown_format_is_an_error(log):
    with pytest.raises(TalosError, match="format"):
        failures_in(log)


@pytest.mark.parametrize(
    "log", ["", 'a cut line"}\n0 DEBUG NTP response {"component": "controller-runtime"}\n']
)
def test_a_log_without_restarts_has_no_failures(log):
    assert failures_in(log) == []


@pytest.mark.parametrize(
    ("controller", "error", "key"),
    [
        (SERVICE, BAD_DURATION, "machine.kubelet.credentialProviderConfig"),
        ("files.CRIConfigController", NO_SCHEME, "machine.registries.mirrors"),
        ("files.CRIRegistryConfigController", NO_SCHEME, "RegistryMirrorConfig/quay.io"),
        ("files.CRIConfigController", "wildcard host TLS configuration", "RegistryTLSConfig/*"),
        ("files.CRIConfigController", "error merging CRI config", "CRICustomizationConfig/a"),
        ("k8s.ExtraManifestController", "error updating manifests", "cluster.inlineManifests"),
    ],
)
def test_a_mistake_is_traced_to_its_key(controller, error, key):
    (failure,) = failures_in("\n".join(attempt(controller, error)))

    assert failure.concerns([key])
    assert failure.section.is_needed_at_boot == (controller == SERVICE)


@pytest.mark.parametrize(
    ("controller", "error"),
    [
        (SERVICE, "error stopping kubelet service: context canceled"),
        ("files.CRIConfigController", "error syncing hosts: read-only file system"),
    ],
)
def test_an_error_that_no_patch_causes_is_ignored(controller, error):
    assert failures_in("\n".join(attempt(controller, error))) == []
