"""
The script that migrates standalone components, on states that released wheels have written.

The states are those of `soak_standalone_components.py`, without ciphertexts and bulky outputs.
"""

import json
import subprocess
import sys
from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from oxide_components import testing
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.identity.recorded_defaults import recorded_defaults
from oxide_components.cluster.identity.standalone_state import standalone_refusal
from oxide_components.cluster.state import stack_objects
from oxide_components.engine.properties import load
from oxide_components.provider.resource_types import LIFE_CYCLES
from scripts import migrate_standalone
from scripts.migrate_standalone import RefusedError, migrate, name_of, references
from tests.support import GOLDEN
from tests.support.recipes import code
from tests.support.released import standalone_steps

SMALL = GOLDEN / "standalone-0.3.0.json"
"""One control plane, one pool and a `ClusterIdentity`."""
LARGE = GOLDEN / "standalone-0.14.0.json"
"""Three control planes, an API load balancer and two pools, without a `ClusterIdentity`."""

RANGES = {"pod_cidr": "10.0.16.0/20", "service_cidr": "10.0.8.0/21", "node_cidr_mask_size": 25}
IPSEC = {"routingMode": "tunnel", "encryption": {"enabled": True, "type": "ipsec"}}

Export = dict[str, Any]


def _export(file: Path = LARGE) -> Export:
    return json.loads(file.read_text())


def _migrated(export: Export) -> Export:
    export = deepcopy(export)
    migrate(export, RANGES)
    return export


def _resources(export: Export) -> list[dict[str, Any]]:
    return export["deployment"]["resources"]


def _one(export: Export, ending: str) -> dict[str, Any]:
    (resource,) = (resource for resource in _resources(export) if resource["urn"].endswith(ending))
    return resource


def _inputs(ending: str, **values: Any) -> Callable[[Export], None]:
    return lambda export: _one(export, ending)["inputs"].update(values)


def _without(ending: str) -> Callable[[Export], None]:
    return lambda export: _resources(export).remove(_one(export, ending))


def _run(*arguments: object) -> subprocess.CompletedProcess[str]:
    """Run the script without any installed package."""
    command = [sys.executable, "-IS", migrate_standalone.__file__, *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("file", [SMALL, LARGE])
def test_each_resource_follows_those_that_it_refers_to(file: Path) -> None:
    earlier: set[str] = set()
    for resource in _resources(_migrated(_export(file))):
        assert set(references(resource)) <= earlier
        assert resource["urn"] not in earlier
        earlier.add(resource["urn"])


@pytest.mark.parametrize("file", [SMALL, LARGE])
def test_objects_at_hetzner_and_in_the_cluster_stay_in_the_state(file: Path) -> None:
    def objects(export: Export) -> dict[tuple[str, str], Any]:
        return {
            (resource["type"], resource["id"]): (resource.get("inputs"), resource.get("outputs"))
            for resource in _resources(export)
            if resource["type"].startswith(("hcloud:", "talos:", "kubernetes:"))
        }

    assert objects(_migrated(_export(file))) == objects(_export(file))


def test_the_program_of_the_changelog_declares_each_migrated_resource() -> None:
    _, program = code(standalone_steps(), "python")
    program = "import pulumi, oxide_components as oxide\n" + program.replace("prod", "small")
    stack = testing.run(lambda: exec(program, {}))  # noqa: S102  our own changelog

    declared = {registration.name for registration in stack.registrations}
    recorded = {name_of(resource) for resource in _resources(_migrated(_export(SMALL)))}
    undeclared = {name for name in recorded - declared if not name.startswith("default")}
    assert undeclared == {"parts-small", "worker-oxide", "inside", "own"}


def test_the_control_plane_takes_over_the_workers() -> None:
    export = _migrated(_export())

    roster = _one(export, "Roster::cp-roster")
    pools = [_one(_export(), f"::{pool}-roster") for pool in ("cp", "worker", "db")]
    assert roster["outputs"]["nodes"] == [node for r in pools for node in r["outputs"]["nodes"]]
    assert _one(export, "ReplacedWorkers::cp-replaced-workers")["inputs"]["pool"] == []
    assert "WorkerPool$oxide:index:ReplacedWorkers" not in json.dumps(export)
    assert _one(export, "Operations$oxide:index:Node::db-1")["provider"] == roster["provider"]
    assert _one(export, "::db-1-deletion")["inputs"]["is_composed"]
    assert "is_composed" not in _one(export, "::db-group-1-deletion")["inputs"]


@pytest.mark.parametrize(
    "change", [_without("::db-roster"), _inputs("Server::db-1", name="renamed", labels={})]
)
def test_a_worker_is_found_without_a_roster_or_without_its_name(
    change: Callable[[Export], None],
) -> None:
    export = _export()
    change(export)

    nodes = _one(_migrated(export), "::cp-roster")["outputs"]["nodes"]

    assert nodes == _one(_migrated(_export()), "::cp-roster")["outputs"]["nodes"]


def test_a_pool_that_joins_another_cluster_stays_as_it_is() -> None:
    def of_pool(export: Export) -> list[dict[str, Any]]:
        return [resource for resource in _resources(export) if name_of(resource).startswith("db")]

    export = _export()
    for resource in of_pool(export):
        resource.update(json.loads(json.dumps(resource).replace('"large"', '"other"')))
    migrated = _migrated(export)

    assert {r["urn"]: r.get("inputs") for r in of_pool(migrated)} == {
        r["urn"]: r.get("inputs") for r in of_pool(export)
    }
    assert "db" not in json.dumps(_one(migrated, "::cp-roster")["inputs"]["nodes"])


@pytest.mark.parametrize(
    ("encryption", "defaults"),
    [({"enabled": False}, []), ({"enabled": True, "type": "wireguard"}, ["cilium.encryption"])],
)
@pytest.mark.parametrize("file", [SMALL, LARGE])
def test_a_cluster_gets_only_the_protections_that_it_has(
    file: Path, encryption: dict[str, Any], defaults: list[str]
) -> None:
    export = _export(file)
    _one(export, "v3:Release::cilium")["inputs"]["values"]["encryption"] = encryption
    identity = load(IdentityProps, _one(_migrated(export), "::cp-identity")["inputs"])

    assert recorded_defaults(identity, identity) == defaults


def test_the_user_names_the_encryption_if_the_helm_values_are_secret() -> None:
    export = _export(SMALL)
    _one(export, "v3:Release::cilium")["inputs"]["values"] = {"ciphertext": "x"}

    with pytest.raises(RefusedError, match=r"again with --encryption$"):
        migrate(export, {})
    migrate(export, {"encryption": "wireguard"})

    identity = load(IdentityProps, _one(export, "::cp-identity")["inputs"])
    assert recorded_defaults(identity, identity) == ["cilium.encryption"]


def test_the_versions_of_the_resources_replace_those_of_an_unused_identity() -> None:
    export = _export(SMALL)
    _one(export, "::identity")["inputs"] |= {"talos_version": "v1.13.0", "cilium_version": "1.18.0"}

    identity = load(IdentityProps, _one(_migrated(export), "::cp-identity")["inputs"])

    assert identity.versions == ("v1.14.9", "1.20.6", "1.36.8")


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (_inputs("Server::cp-1", networks=[{"subnetId": "7-10.9.0.0/24"}]), "control plane subnet"),
        (_inputs("Server::db-1", networks=[{"subnetId": "7-10.9.0.0/24"}]), "large-db-1 is not in"),
        (_inputs("Server::db-1", publicNets=[{"ipv4Enabled": False}]), "other nodes have none"),
        (
            _inputs("::cp-roster", control_planes=[{"name": "a", "private_address": "10.0.0.2"}]),
            "a has the private IP address 10.0.0.2, not 10.0.0.11",
        ),
        (_inputs("::api-network", ip="10.0.0.5"), "10.0.0.5, not 10.0.0.254"),
        (_without("ApiLoadBalancer::api"), "not an ApiLoadBalancer"),
        (_without("TalosSecrets::secrets"), "TalosSecrets component"),
        (_without("v3:Release::cilium"), "CiliumRelease component"),
        (_inputs("v3:Release::cilium", values=IPSEC), "IPsec"),
        (lambda export: _one(export, "WorkerPool::db").update(type="a:b:C"), "also has the name"),
    ],
)
def test_a_cluster_that_cannot_be_composed_is_refused(
    change: Callable[[Export], None], reason: str
) -> None:
    export = _export()
    change(export)

    with pytest.raises(RefusedError, match=f"{reason}.*docs/move-in.md"):
        migrate(export, RANGES)


@pytest.mark.parametrize(
    "change",
    [
        _without("::cp-api"),
        lambda export: export["deployment"].update(pending_operations=[{"type": "creating"}]),
        lambda export: _one(export, "Server::db-1").update(pendingReplacement=True),
        lambda export: _one(export, "::db-roster")["outputs"].update(
            leaving=[{"name": "large-db-1"}]
        ),
    ],
)
def test_an_unfinished_update_is_refused(change: Callable[[Export], None]) -> None:
    export = _export()
    change(export)

    with pytest.raises(RefusedError, match="has not finished"):
        migrate(export, RANGES)


def test_a_finished_removal_is_accepted() -> None:
    export = _export()
    _one(export, "::db-roster")["outputs"]["leaving"] = [{"name": "large-db-2"}]

    assert migrate(export, RANGES)


def test_an_ordinary_key_named_plaintext_is_accepted() -> None:
    export = _export()
    _one(export, "ConfigMap::own")["inputs"]["data"] = {"plaintext": "true"}

    assert migrate(export, RANGES)


def test_decrypted_secrets_are_refused() -> None:
    export = json.loads(LARGE.read_text().replace('"ciphertext"', '"plaintext"'))

    with pytest.raises(RefusedError, match="without --show-secrets"):
        migrate(export, RANGES)


def test_the_command_writes_a_private_file_once(tmp_path: Path) -> None:
    composed = tmp_path / "composed.json"

    first = _run(SMALL, composed)
    written = composed.read_text()
    over_itself = _run(SMALL, composed)
    again = _run(composed, tmp_path / "again.json")

    assert "WorkerPool worker: count 1" in first.stdout
    assert composed.stat().st_mode & 0o777 == 0o600
    assert "composed.json exists" in over_itself.stderr
    assert "needs no migration" in again.stderr
    assert (first.returncode, over_itself.returncode, again.returncode) == (0, 1, 1)
    assert {file: file.read_text() for file in tmp_path.iterdir()} == {composed: written}


@pytest.mark.parametrize(
    ("file", "reason"),
    [
        (LARGE, "again with --pod-cidr, --service-cidr, --node-cidr-mask-size\n"),
        (Path(__file__), "is not the output of `pulumi stack export`"),
        (GOLDEN / "absent.json", "No such file"),
    ],
)
def test_the_command_explains_a_refusal(file: Path, reason: str, tmp_path: Path) -> None:
    refused = _run(file, tmp_path / "composed.json")

    assert refused.stderr.startswith("Nothing was written: ")
    assert reason in refused.stderr
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("path", "is_refused"),
    [
        ("oxide:index:Operations$oxide:index:ClusterIdentity::cp-identity", True),
        ("oxide:index:Operations$oxide:index:ClusterIdentity::second-identity", False),
        ("oxide:index:Cluster$oxide:index:ClusterIdentity::cp-identity", False),
    ],
)
def test_a_new_identity_is_refused_only_for_a_standalone_control_plane(
    path: str, is_refused: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stack_objects, "_exported_deployment", lambda _: _export()["deployment"])

    assert bool(standalone_refusal(f"urn:pulumi:large::parts::{path}")) == is_refused


@pytest.mark.parametrize("file", [SMALL, LARGE])
def test_the_plugin_has_the_types_that_a_destroy_without_a_migration_needs(file: Path) -> None:
    types = {resource["type"] for resource in _resources(_export(file)) if resource["custom"]}

    assert {type_ for type_ in types if type_.startswith("oxide:")} <= LIFE_CYCLES.keys()
