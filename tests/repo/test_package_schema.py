"""The schema from which Pulumi generates SDKs in other languages."""

import json

from oxide_components import WorkerPoolSpec
from oxide_components.settings.schema.declaration import key_of
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY
from scripts.package_schema import GOLDEN, SCHEMA, without_texts


def test_the_package_schema_matches_its_golden_file() -> None:
    """Removing a property or changing its type breaks their programs."""
    assert without_texts(SCHEMA) == json.loads(GOLDEN.read_text()), "see scripts/package_schema.py"


def test_the_schema_has_every_cluster_setting_and_worker_pool_argument() -> None:
    resources = SCHEMA["resources"]

    assert set(resources["oxide:index:Cluster"]["inputProperties"]) == set(SETTINGS_BY_KEY)
    pool = set(resources["oxide:index:WorkerPool"]["inputProperties"])
    # Other languages have only the form with `join`.
    composed = {"autoscale", "controlPlane"}
    assert pool == {key_of(name) for name in WorkerPoolSpec.__annotations__} - composed


def test_the_schema_defines_exactly_the_types_it_references() -> None:
    referenced = {part.split('"')[0] for part in json.dumps(SCHEMA).split("#/types/")[1:]}

    assert referenced == set(SCHEMA["types"])
