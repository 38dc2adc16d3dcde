"""The schema from which Pulumi generates SDKs in other languages."""

import json

from oxide_components import WorkerPoolArgs
from oxide_components.settings.schema.declaration import key_of
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY
from scripts.package_schema import GOLDEN, SCHEMA, without_texts


def test_what_other_languages_can_write_changes_on_purpose_only() -> None:
    """Removing a property or changing its type breaks their programs."""
    assert without_texts(SCHEMA) == json.loads(GOLDEN.read_text()), "see scripts/package_schema.py"


def test_a_cluster_takes_every_setting_and_a_pool_every_argument() -> None:
    resources = SCHEMA["resources"]

    assert set(resources["oxide:index:Cluster"]["inputProperties"]) == set(SETTINGS_BY_KEY)
    pool = set(resources["oxide:index:WorkerPool"]["inputProperties"])
    # Other languages have only the form with `join`.
    composed = {"autoscale", "controlPlane"}
    assert pool == {key_of(name) for name in WorkerPoolArgs.__annotations__} - composed


def test_every_type_that_the_schema_names_is_in_it() -> None:
    named = {part.split('"')[0] for part in json.dumps(SCHEMA).split("#/types/")[1:]}

    assert named == set(SCHEMA["types"])
