"""Which keys can read the Secrets of a snapshot."""

import base64

import pytest

from oxide_components.cluster.backups.snapshot_contents import can_read_secrets
from tests.support.etcd_files import SECRET, snapshot_with_secrets, with_aescbc, with_secretbox

OWN = b"o" * 32
OTHER = b"x" * 32
SECRETBOX = {"secretbox_encryption_secret": base64.b64encode(OWN).decode()}
AESCBC = {"aescbc_encryption_secret": base64.b64encode(OWN).decode()}


@pytest.mark.parametrize(
    ("values", "keys", "is_readable"),
    [
        ([with_secretbox(OWN)], SECRETBOX, True),
        ([with_secretbox(OTHER)], SECRETBOX, False),
        ([with_aescbc(OWN)], AESCBC, True),
        ([with_aescbc(OTHER)], AESCBC, False),
        ([with_aescbc(OWN)], SECRETBOX, False),
        ([with_secretbox(OWN)], {"secretbox_encryption_secret": None}, False),
        # A freed page can hold the beginning of a value.
        (
            [with_secretbox(OWN)[:30], with_aescbc(OWN)[:30], with_aescbc(OWN)],
            AESCBC | SECRETBOX,
            True,
        ),
        ([SECRET], SECRETBOX, None),
    ],
    ids=["own", "other", "own aescbc", "other aescbc", "other provider", "no key", "cut", "plain"],
)
def test_one_readable_secret_shows_the_cluster(tmp_path, values, keys, is_readable):
    file = tmp_path / "etcd.db"
    file.write_bytes(snapshot_with_secrets(*values))

    assert can_read_secrets(str(file), keys) is is_readable
