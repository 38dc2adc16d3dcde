"""The type of a row, and builders for its settings."""

import random
import string
from typing import Any, NamedTuple

from tests.support.stack_values import pool


class Bad(NamedTuple):
    """Settings with one mistake, and what the message must say about it."""

    values: dict[str, Any]
    setting: str
    value: str
    reason: str
    fix: str


def pools(**keys: Any) -> dict[str, Any]:
    return {"workerPools": [pool(**keys)]}


def scaled(count: int | None = None, **limits: int) -> dict[str, Any]:
    """An autoscaled pool, and the add-on that it needs."""
    autoscale = {"max": 3, **limits}
    return {
        "workerPools": [{"name": "gpu", "count": count, "autoscale": autoscale}],
        "addons": {"cloudController": True},
    }


def rules(*entries: dict[str, Any], **settings: Any) -> dict[str, Any]:
    """Firewall rules that default to TCP 22 from one CIDR. None removes a key."""
    defaults = {"protocol": "tcp", "port": "22", "sourceCidrs": ["203.0.113.7/32"]}
    filled = [{**defaults, **entry} for entry in entries]
    kept = [{key: value for key, value in rule.items() if value is not None} for rule in filled]
    return {"firewall.rules": kept, **settings}


def bucket(**keys: Any) -> dict[str, Any]:
    """A bucket for snapshots, changed by `keys`; None removes a key."""
    entry = {"endpoint": "https://fsn1.your-objectstorage.com", "bucket": "etcd", **keys}
    return {"backup.bucket": {key: value for key, value in entry.items() if value is not None}}


def cilium(path: str, value: Any) -> dict[str, Any]:
    """One Helm value of the user."""
    for part in reversed(path.split(".")):
        value = {part: value}
    return {"cilium.values": value}


def patch(text: Any) -> dict[str, Any]:
    return {"talos.patches.all": [text]}


NOISE = "".join(random.Random(1).choices(string.ascii_letters + string.digits, k=40_000))  # noqa: S311
"""Data that barely compresses."""

EVERYBODY = ["0.0.0.0/0", "::/0"]
