"""Compares a small cluster's lifecycle with the flat program and with Oxide's last release."""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from statistics import median

from .life import Cost, Life, flat, measure_lifecycle, oxide, require_same, use_release
from .slow_lab import describe_delays, slow_lab

NODES = 5
"""Three control planes and two workers."""

ROUNDS = 3
"""Number of runs per program; the report shows medians. BENCH_ROUNDS overrides it."""

PROGRAMS: Mapping[str, Callable[[Path], None]] = {
    "Oxide": oxide,
    "flat program": flat,
    "last release": use_release,
}

_MOMENTS: Mapping[str, Callable[[Life], float]] = {
    "up, until all are Ready": lambda life: life.ready,
    "up, until all serve": lambda life: life.serving,
}

_ROWS: Mapping[str, Callable[[Life], Cost]] = {
    "up, until it ends": lambda life: life.created,
    "up without changes": lambda life: life.unchanged,
    "destroy": lambda life: life.destroyed,
}


def measure(directory: Path) -> str:
    """Run the programs in turn on one lab, with a preview before each update, as users do."""
    lives: dict[str, list[Life]] = {name: [] for name in PROGRAMS}
    with slow_lab(directory) as lab:
        projects = directory / "projects"
        projects.mkdir()
        for _ in range(int(os.environ.get("BENCH_ROUNDS", ROUNDS))):
            for name, program in PROGRAMS.items():
                lives[name].append(measure_lifecycle(lab, projects, program, NODES))
                require_same(lives["Oxide"][0], lives[name][-1])
    return report(NODES, lives)


def report(nodes: int, lives: Mapping[str, Sequence[Life]]) -> str:
    """A table of medians. Each ratio is Oxide's figure divided by the other program's."""
    (first, ours), *others = lives.items()
    head = f"{nodes} nodes, {describe_delays()}, medians of {len(ours)}"
    lines = [head, _line("", [first, *(name for name, _ in others)])]
    for row, moment in _MOMENTS.items():
        medians = [median(moment(life) for life in runs) for runs in lives.values()]
        lines.append(
            _line(row, [f"{seconds:.1f} s{_ratio(medians[0], seconds)}" for seconds in medians])
        )
    for row, cost in _ROWS.items():
        cells = []
        walls = {name: median(cost(life).wall for life in runs) for name, runs in lives.items()}
        for name, runs in lives.items():
            cpu = median(cost(life).cpu for life in runs)
            requests = median(cost(life).requests.total() for life in runs)
            ratio = _ratio(walls[first], walls[name])
            cells.append(f"{walls[name]:.1f} s{ratio}, {cpu:.1f} CPU s, {requests:.0f} requests")
        lines.append(_line(row, cells))
    return "\n  ".join(lines)


def _ratio(ours: float, other: float) -> str:
    return "" if ours == other else f" ({ours / other:.2f} x)"


def _line(title: str, cells: Sequence[str]) -> str:
    return "  ".join([f"{title:<23}", *(f"{cell:<43}" for cell in cells)]).rstrip()
