"""A small catalogue of Hetzner's locations and types, some of them retired."""

from datetime import UTC, datetime, timedelta

from oxide_components.settings.catalogue import Catalogue

PAST = datetime.now(UTC) - timedelta(days=3)
FUTURE = datetime.now(UTC) + timedelta(days=30)

OFFERS = Catalogue(
    locations={"nbg1": "eu-central", "fsn1": "eu-central", "ash": "us-east", "new1": "eu-central"},
    server_types={
        "cx33": {"nbg1": None, "fsn1": None, "new1": None},
        "cax21": {"fsn1": None},
        "cpx31": {"nbg1": PAST, "ash": None},
        "cpx41": {"nbg1": FUTURE},
    },
    load_balancer_types=frozenset({"lb11", "lb21"}),
)
