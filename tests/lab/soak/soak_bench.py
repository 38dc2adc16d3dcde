"""The benchmarks finish on a minimal cluster, and both programs create the same resources."""

from pathlib import Path

import pytest

from bench import hundred, peer
from bench.life import flat, measure_lifecycle, oxide
from bench.slow_lab import slow_lab


def test_a_cluster_is_measured_against_a_flat_program(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("LAB_BOOT_SECONDS", "1")
    monkeypatch.setenv("LAB_ACTION_SECONDS", "0.2")
    # The benchmark must set up its own Vault, regardless of other labs in this process.
    monkeypatch.delenv("VAULT_SERVER_URL", raising=False)
    projects = tmp_path / "projects"
    projects.mkdir()

    with slow_lab(tmp_path) as lab:
        oxide_run, flat_run = (
            measure_lifecycle(lab, projects, program, 2, "--skip-preview")
            for program in (oxide, flat)
        )
        large = hundred.report(2, oxide_run, flat_run)
        small = peer.report(2, {"Oxide": [oxide_run], "flat program": [flat_run]})

    assert large.startswith("2 nodes, servers created in 0.2 s, booting in 1 s")
    assert "only look-ups" in large
    assert 0 < oxide_run.ready < oxide_run.created.wall
    assert all(life.unchanged.cpu > 0.5 for life in (oxide_run, flat_run))
    for row in ("all are Ready", "all serve", "until it ends", "without changes", "destroy"):
        assert row in small
