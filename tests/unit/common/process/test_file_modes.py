"""Other users of a computer cannot open Oxide's temporary files, whatever the umask."""

import os

import pytest

from oxide_components.cluster.machine_config.config_validation import _MAX_OPEN_FILES, _Validator
from oxide_components.common.process.lock import cluster_lock, keep_others_waiting
from oxide_components.common.process.private_files import scratch_directory


@pytest.fixture(autouse=True)
def _no_umask(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    previous = os.umask(0)
    yield
    os.umask(previous)


def _modes(*paths):
    return {path.stat().st_mode & 0o777 for path in paths}


def test_a_scratch_directory_is_private():
    with scratch_directory() as directory:
        assert _modes(directory) == {0o700}


def test_the_files_of_a_cluster_lock_are_private(tmp_path):
    with cluster_lock("demo"):
        keep_others_waiting()

        assert _modes(*tmp_path.iterdir()) == {0o600}


def test_patches_that_are_written_to_disk_for_validation_are_private():
    patches = ["machine: {}"] * (_MAX_OPEN_FILES + 1)

    with _Validator(talosctl=None, contract="v1.13")._files(patches) as files:
        assert _modes(*files) == {0o600}
