"""A `ControlPlane` without a `Network` or an `Image` gets the default one."""

import pulumi
import pytest

import oxide_components as oxide
from tests.support.composed_cluster import ADMINS, compose
from tests.support.failed_program import program_failure
from tests.support.recording import record

pytestmark = pytest.mark.usefixtures("offline")

DEFAULTS = {"network": None, "image": None}


def _five(name="c", **arguments):
    secrets = oxide.TalosSecrets(f"{name}-secrets")
    firewall = oxide.Firewall(f"{name}-firewall", admin_cidrs=ADMINS)
    plane = oxide.ControlPlane(
        f"{name}-cp", secrets=secrets, firewall=firewall, cluster_name=name, count=1, **arguments
    )
    oxide.WorkerPool(f"{name}-worker", control_plane=plane, name="worker", count=1)
    oxide.CiliumRelease(f"{name}-cilium", control_plane=plane)


def _declared(program):
    return {
        resource.urn: (resource.inputs, sorted(resource.dependencies), resource.protect)
        for resource in record(program).registrations
    }


def test_the_defaults_are_components_without_arguments_that_are_named_after_the_cluster():
    assert _declared(_five) == _declared(compose)


def test_none_selects_the_defaults():
    assert _declared(lambda: _five(**DEFAULTS)) == _declared(_five)


def test_the_control_planes_talos_version_is_that_of_the_image():
    version = {"talos_version": "v1.14.7"}

    assert _declared(lambda: _five(**version)) == _declared(lambda: compose(image=version))
    assert _declared(lambda: _five(**version)) != _declared(_five)


@pytest.mark.parametrize(
    ("arguments", "start", "end"),
    [
        (
            lambda: {"talos_version": "v1.14.7", "image": oxide.Image("image")},
            "ControlPlane c-cp:talos_version: the argument cannot be combined with image",
            "pass it to the Image",
        ),
        (lambda: {"talos_version": "latest"}, "ControlPlane c-cp:talos_version: ", ""),
        (
            lambda: {"pod_cidr": "10.0.128.0/17"},
            "ControlPlane c-cp:pod_cidr: ",
            'give the ControlPlane `network=oxide.Network("network", pod_cidr=...)`',
        ),
        (
            lambda: {"extensions": []},
            "ControlPlane c-cp:extensions: ",
            'give the ControlPlane `image=oxide.Image("image", extensions=...)`',
        ),
    ],
)
def test_a_wrong_argument_names_its_place(arguments, start, end):
    lines, created = program_failure(lambda: _five(**arguments()))

    assert lines[-1].startswith(start), lines
    assert lines[-1].endswith(end), lines
    assert created == []


def test_too_many_nodes_for_the_default_name_the_network():
    def program():
        compose(plane=DEFAULTS, pools={"worker": {"count": 40}})

    lines, _ = program_failure(program)

    assert lines[-1].startswith("Network:pod_cidr: "), lines


class OwnNetwork(oxide.Network):
    pass


@pytest.mark.parametrize("kind", [oxide.Network, oxide.Image, OwnNetwork])
def test_a_component_that_is_not_passed_creates_no_cluster_with_the_default(kind):
    def program():
        kind("forgotten")
        _five()

    (line,), created = program_failure(program)

    assert line.startswith(
        f"{kind.__name__.removeprefix('Own')} forgotten is not part of a complete cluster"
    )
    assert created == []


def test_the_network_of_a_later_cluster_is_not_taken_for_a_forgotten_one():
    def program():
        network = oxide.Network("second", pod_cidr="10.0.128.0/17")
        _five("a")
        _five("b", network=network)

    resources = record(program).registrations
    networks = [one.name for one in resources if one.type == "hcloud:index/network:Network"]

    assert sorted(networks) == ["a-network", "second"]


def test_the_defaults_get_the_parent_of_the_control_plane():
    def program():
        parent = pulumi.ComponentResource("own:index:Platform", "platform")
        _five(opts=pulumi.ResourceOptions(parent=parent))

    urns = "\n".join(_declared(program))

    assert "own:index:Platform$oxide:index:Network::c-network" in urns
    assert "own:index:Platform$oxide:index:Image::c-image" in urns
