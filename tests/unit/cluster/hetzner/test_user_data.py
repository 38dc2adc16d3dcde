"""Machine configs as user_data."""

import base64
import gzip
import random

import pytest

from oxide_components.cluster.hetzner.user_data import user_data
from oxide_components.errors import OxideError


def test_a_short_config_is_not_compressed() -> None:
    assert user_data("machine: {}") == "machine: {}"


def test_a_long_config_is_compressed_losslessly_and_reproducibly() -> None:
    config = "key: value\n" * 10_000

    packed = user_data(config)

    assert len(packed) <= 32 * 1024
    assert gzip.decompress(base64.b64decode(packed)).decode() == config
    assert user_data(config) == packed


def test_a_config_that_cannot_fit_is_rejected_with_the_settings_to_shorten() -> None:
    noise = "".join(
        random.Random(1).choices(  # noqa: S311
            "abcdefghijklmnopqrstuvwxyz0123456789", k=80_000
        )
    )

    with pytest.raises(OxideError, match="configPatches"):
        user_data(noise)


def test_a_config_that_fits_only_with_the_best_compression_is_accepted() -> None:
    numbers = random.Random(1).choices(range(40), k=22_000)  # noqa: S311
    config = "".join(f"- --option={number}\n" for number in numbers)

    assert len(base64.b64encode(gzip.compress(config.encode(), compresslevel=6))) > 32 * 1024
    assert len(user_data(config)) <= 32 * 1024
