"""Fakes and helpers that several test files share."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
"""The root of the repository."""

GOLDEN = ROOT / "tests" / "golden"
