"""Version compatibility, and the upgrade steps that a running cluster may take."""

import json
import re
from datetime import date
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.common.facts.talosctl_versions import talosctl_problem
from oxide_components.common.facts.versions import (
    CILIUM_KUBERNETES,
    CILIUM_RELEASES,
    CLUSTER_AUTOSCALER_IMAGE,
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
    DEFAULT_TALOS_VERSION,
    MINIMUM_TALOS,
    TALOS_ETCD,
    TALOS_KUBERNETES,
    Minor,
    Version,
    contract_of,
    etcd_of,
    parse,
    parse_contract,
    parse_talos,
)
from oxide_components.settings.checks.upgrade_steps import (
    deadline,
    is_accepted,
    kubernetes_step_problem,
    minor_path,
    newer_versions,
    order_problem,
    talos_step_problem,
    talos_with_etcd,
    upgrade_advice,
    volumes_deadline,
)
from oxide_components.settings.checks.version_skew import skew_problems
from tests.support import GOLDEN

RECORDED: dict[str, Any] = json.loads((GOLDEN / "talos-compatibility.json").read_text())


def version(text: str) -> Version:
    parsed = parse(text)
    assert parsed is not None
    return parsed


def test_the_default_versions_are_compatible() -> None:
    talos = parse_talos(DEFAULT_TALOS_VERSION)
    assert talos is not None
    kubernetes = version(DEFAULT_KUBERNETES_VERSION)
    cilium = version(DEFAULT_CILIUM_VERSION)
    assert skew_problems(talos, kubernetes, cilium) == []
    # The autoscaler decides with the scheduler of its own version.
    assert f":v{kubernetes.series}." in CLUSTER_AUTOSCALER_IMAGE


def minor(text: str) -> Minor:
    parsed = parse_contract(f"v{text}")
    assert parsed is not None
    return parsed


def test_the_compatibility_table_matches_the_talos_library() -> None:
    """
    lab/node/internal/compat compares the file with the library, which may not know the newest minor
    yet.
    """
    windows = {minor(text): window["kubernetes"] for text, window in RECORDED.items()}

    assert {
        talos: [str(minors[0]), str(minors[-1])]
        for talos, minors in TALOS_KUBERNETES.items()
        if talos <= max(windows)
    } == windows
    assert all(
        [m.minor for m in minors] == list(range(minors[0].minor, minors[-1].minor + 1))
        for minors in TALOS_KUBERNETES.values()
    )


def test_cilium_is_tested_with_the_documented_minors() -> None:
    assert [str(m) for m in CILIUM_KUBERNETES[Minor(1, 19)]] == ["1.32", "1.33", "1.34", "1.35"]
    assert [str(m) for m in CILIUM_KUBERNETES[Minor(1, 18)]] == ["1.30", "1.31", "1.32", "1.33"]


@pytest.mark.parametrize(
    ("talos", "kubernetes", "cilium", "setting"),
    [
        ("1.11.0", "1.33.0", "1.19.6", "talosVersion"),
        ("1.16.0", "1.35.0", "1.19.6", "talosVersion"),
        ("1.13.0", "1.37.0", "1.20.5", "kubernetesVersion"),
        ("1.13.0", "1.36.0", "1.19.6", "cilium.version"),
        ("1.13.0", "1.35.0", "1.18.0", "cilium.version"),
        ("1.13.0", "1.35.0", "2.0.0", "cilium.version"),
    ],
)
def test_skew_is_blamed_on_the_setting_to_change(
    talos: str, kubernetes: str, cilium: str, setting: str
) -> None:
    problems = skew_problems(version(talos), version(kubernetes), version(cilium))
    assert setting in [problem.setting for problem in problems]


@given(
    st.integers(0, 99),
    st.integers(0, 99),
    st.integers(0, 99),
    st.sampled_from(["", "-rc.1", "-alpha.0"]),
)
def test_versions_survive_parsing(major: int, minor: int, patch: int, suffix: str) -> None:
    text = f"{major}.{minor}.{patch}{suffix}"
    assert str(parse(text)) == text
    assert parse_talos(f"v{text}") == parse(text)


@pytest.mark.parametrize(
    "text", ["", "1", "1.35", "v1.35.4", "1.35.4.1", "1.35.x", "1.35.4-dev", "1.35.4 "]
)
def test_malformed_versions_are_not_parsed(text: str) -> None:
    assert parse(text) is None


@pytest.mark.parametrize(("talos", "contract"), [("v1.13.9", "v1.13"), ("v1.14.0", "v1.13")])
def test_a_contract_is_never_newer_than_the_provider_can_generate(
    talos: str, contract: str
) -> None:
    assert contract_of(talos) == contract


@pytest.mark.parametrize(
    ("current", "wanted", "path"),
    [
        ("1.34", "1.36", "1.34 -> 1.35 -> 1.36"),
        ("1.35", "1.35", "1.35"),
        ("1.13", "1.11", "1.13 -> 1.12 -> 1.11"),
    ],
)
def test_an_upgrade_path_lists_every_minor_version(current: str, wanted: str, path: str) -> None:
    start = parse_contract(f"v{current}")
    target = parse_contract(f"v{wanted}")
    assert start is not None
    assert target is not None
    assert minor_path(start, target) == path


kubernetes_minors = st.sampled_from(sorted({m for ms in TALOS_KUBERNETES.values() for m in ms}))
talos_minors = st.sampled_from([m for m in TALOS_KUBERNETES if m >= MINIMUM_TALOS])
patches = st.integers(0, 20)


def upgrade_path(problem: str) -> list[str]:
    """The minor versions on the upgrade path that a message advises."""
    path = re.search(
        r" to each of (\d+\.\d+(?: -> \d+\.\d+)+), and run `pulumi up` after each", problem
    )
    assert path is not None, problem
    return path[1].split(" -> ")


@given(kubernetes_minors, kubernetes_minors, patches, patches)
def test_kubernetes_cannot_skip_or_downgrade_a_minor_version(
    start: Minor, target: Minor, old: int, new: int
) -> None:
    problem = kubernetes_step_problem(f"{start}.{old}", f"{target}.{new}")

    if target < start:
        assert problem is not None
        assert f"cannot be downgraded to {target}.{new}" in problem
        assert f"stay at {start}" in problem
    elif target.minor - start.minor <= 1:
        assert problem is None
    else:
        assert problem is not None
        path = upgrade_path(problem)
        assert (path[0], path[-1]) == (str(start), str(target))
        assert not any(
            kubernetes_step_problem(f"{a}.{new}", f"{b}.{old}") for a, b in pairwise(path)
        )


@given(talos_minors, talos_minors, patches, patches)
def test_talos_moves_at_most_one_minor_version_up_or_down(
    start: Minor, target: Minor, old: int, new: int
) -> None:
    problem = talos_step_problem(f"v{start}.{old}", f"v{target}.{new}", runs_etcd=False)

    if abs(target.minor - start.minor) <= 1:
        assert problem is None
    else:
        assert problem is not None
        path = upgrade_path(problem)
        assert (path[0], path[-1]) == (str(start), str(target))
        assert not any(
            talos_step_problem(f"v{a}.{new}", f"v{b}.{old}", runs_etcd=False)
            for a, b in pairwise(path)
        )


@pytest.mark.parametrize(
    ("step", "refused"),
    [
        (("v1.13.0", "v1.14.8"), True),
        (("v1.13.1", "v1.14.0"), False),
        (("v1.13.0", "v1.13.13"), False),
        (("v1.14.8", "v1.13.0"), False),
    ],
)
def test_a_control_plane_with_an_old_etcd_needs_a_patch_upgrade_first(
    step: tuple[str, str], refused: bool
) -> None:
    problem = talos_step_problem(*step)

    assert (problem is not None) == refused
    if problem is not None:
        (first,) = re.findall(r"set talosVersion to (\S+) first", problem)
        assert talos_step_problem(step[0], first) is None
        assert talos_step_problem(first, step[1]) is None
        assert talos_step_problem(*step, runs_etcd=False) is None


def test_a_talos_version_without_the_v_prefix_raises() -> None:
    with pytest.raises(ValueError, match=r"1\.12\.0 is not a version"):
        talos_step_problem("v1.13.13", "1.12.0")
    with pytest.raises(ValueError, match=r"1\.12\.0 is not a version"):
        contract_of("1.12.0")


def test_every_supported_talos_has_a_known_etcd_version() -> None:
    assert {talos for talos in TALOS_KUBERNETES if talos >= MINIMUM_TALOS} <= set(TALOS_ETCD)
    for minor in TALOS_ETCD.values():
        assert etcd_of(talos_with_etcd(minor) or "") == minor
    assert etcd_of("v1.12.0") is None


def test_the_next_talos_is_assumed_to_have_the_next_etcd() -> None:
    talos = f"v{max(TALOS_ETCD).successor}.0"
    etcd = max(TALOS_ETCD.values()).successor

    assert etcd_of(talos) == etcd
    assert talos_with_etcd(etcd) is None


@pytest.mark.parametrize("current", ["v1.14.0", "v1.14.8", DEFAULT_TALOS_VERSION])
def test_every_patch_release_can_upgrade_to_a_talos_with_the_same_etcd(current: str) -> None:
    assert talos_step_problem(current, "v1.15.0") is None
    assert etcd_of("v1.15.0") == etcd_of(current)


@pytest.mark.parametrize(
    ("talos", "kubernetes", "cilium", "refused"),
    [
        ("1.16.0", "1.41.0", "", ["kubernetesVersion"]),
        ("1.16.0", "1.40.0", "1.21.0", ["kubernetesVersion", "cilium.version"]),
        ("1.16.0", "1.33.0", "1.19.6", ["kubernetesVersion"]),
        ("1.14.9", "1.33.0", "1.21.0", ["cilium.version"]),
        ("1.16.0", "1.38.0", "1.21.0", []),
    ],
)
def test_skew_limits_are_extrapolated_for_unknown_versions(
    talos: str, kubernetes: str, cilium: str, refused: list[str]
) -> None:
    problems = skew_problems(parse(talos), parse(kubernetes), parse(cilium), untested=True)

    assert [problem.setting for problem in problems] == refused


def test_an_unknown_version_must_fit_the_running_kubernetes() -> None:
    assert "Kubernetes must be upgraded first" in order_problem("1.33.4", "v1.16.0", "1.19.6")
    assert "Kubernetes must be upgraded first" in order_problem("1.33.4", "v1.14.9", "1.21.0")


def test_the_talos_installer_supports_every_allowed_upgrade() -> None:
    for target, window in RECORDED.items():
        first, last = map(minor, window["hosts"])
        for host in TALOS_KUBERNETES:
            if talos_step_problem(f"v{host}.5", f"v{target}.0") is None:
                assert first <= host <= last, f"{host} -> {target}"


@given(st.integers(10, 16), st.integers(28, 39), st.integers(16, 21))
def test_unknown_minors_are_rejected_with_known_ones_to_use(
    talos: int, kubernetes: int, cilium: int
) -> None:
    wanted = [Version(1, number, 0) for number in (talos, kubernetes, cilium)]
    problems = skew_problems(*wanted)

    fits = (
        wanted[0].series >= MINIMUM_TALOS
        and wanted[1].series in TALOS_KUBERNETES.get(wanted[0].series, ())
        and wanted[1].series in CILIUM_KUBERNETES.get(wanted[2].series, ())
    )
    assert (not problems) == fits
    known = {str(m) for table in (TALOS_KUBERNETES, CILIUM_KUBERNETES) for m in table}
    known |= {
        str(m) for ms in (*TALOS_KUBERNETES.values(), *CILIUM_KUBERNETES.values()) for m in ms
    }
    for problem in problems:
        named = re.findall(r"\d+\.\d+", problem.fix)
        assert named
        assert known.issuperset(named)


@pytest.mark.parametrize(
    ("running", "talos", "cilium", "expected"),
    [
        ("1.31.2", "v1.13.9", "1.18.3", None),
        (
            "1.30.4",
            "v1.13.9",
            "1.18.3",
            "Talos v1.13.9 supports Kubernetes 1.31 to 1.36, but the cluster runs 1.30.4, so Kubernetes must be upgraded first; keep "
            "talosVersion, set kubernetesVersion to each of 1.30 -> 1.31, run `pulumi up` after each, and then change talosVersion",
        ),
        (
            "1.31.2",
            "v1.13.9",
            "1.19.6",
            "kubernetesVersion to each of 1.31 -> 1.32, run `pulumi up`",
        ),
        (
            "1.36.0",
            "v1.12.4",
            "1.19.6",
            "cannot be downgraded; keep a talosVersion that supports 1.",
        ),
    ],
)
def test_new_talos_and_cilium_versions_must_support_the_running_kubernetes(
    running: str, talos: str, cilium: str, expected: str | None
) -> None:
    problem = order_problem(running, talos, cilium)
    assert (problem is None) if expected is None else (problem is not None and expected in problem)


def test_every_newer_kubernetes_is_reachable_by_allowed_upgrades() -> None:
    """
    From any compatible set of versions, accepted runs reach every other set whose Kubernetes is not
    older.
    """
    sets = [
        (talos, kubernetes, cilium)
        for talos in TALOS_KUBERNETES
        for kubernetes in TALOS_KUBERNETES[talos]
        for cilium in CILIUM_KUBERNETES
        if not skew_problems(*(Version(m.major, m.minor, 0) for m in (talos, kubernetes, cilium)))
    ]
    successors = {
        old: {
            new
            for new in sets
            if talos_step_problem(f"v{old[0]}.5", f"v{new[0]}.5") is None
            and kubernetes_step_problem(f"{old[1]}.0", f"{new[1]}.0") is None
            and order_problem(f"{old[1]}.0", f"v{new[0]}.0", f"{new[2]}.0") is None
        }
        for old in sets
    }
    for start in sets:
        reached = {start}
        frontier = {start}
        while frontier:
            frontier = {new for old in frontier for new in successors[old]} - reached
            reached |= frontier
        assert reached == {other for other in sets if other[1] >= start[1]}


@pytest.mark.parametrize(
    ("client", "wanted", "fits"),
    [
        ("v1.14.0-alpha.1-12-g0a1b2c3-dirty", "v1.14.0", True),
        ("v1.14.2", "v1.13.4", True),
        ("v1.14.2", "v1.15.0", False),
        ("v1.13.9", "v1.13.9", False),
        ("v1.9.9", "v1.13.0", False),
    ],
)
def test_an_outdated_talosctl_is_rejected_with_a_version_to_install(
    client: str, wanted: str, fits: bool
) -> None:
    problem = talosctl_problem(client, wanted)

    assert (problem is None) == fits
    if problem is not None:
        assert client in problem
        (advised,) = re.findall(r"install talosctl (\S+) \(https://www.talos.dev/", problem)
        assert talosctl_problem(advised, wanted) is None


def test_untested_versions_allows_only_one_minor_beyond_the_tables() -> None:
    newest = max(CILIUM_KUBERNETES)
    beyond = CILIUM_KUBERNETES[newest][-1].successor
    kubernetes = Version(beyond.major, beyond.minor, 0)
    cilium = Version(newest.major, newest.minor, 0)
    talos = version("1.14.8")

    (problem,) = skew_problems(talos, kubernetes, cilium)
    assert problem.fix.endswith("or set rollout.untestedVersions to true")
    assert skew_problems(talos, kubernetes, cilium, untested=True) == []
    two_beyond = Version(beyond.major, beyond.minor + 1, 0)
    assert {p.setting for p in skew_problems(talos, two_beyond, cilium, untested=True)} == {
        "kubernetesVersion",
        "cilium.version",
    }
    next_talos = max(TALOS_KUBERNETES).successor
    assert (
        skew_problems(Version(next_talos.major, next_talos.minor, 0), None, None, untested=True)
        == []
    )


@pytest.mark.parametrize(
    ("day", "versions", "expected"),
    [
        (date(2026, 11, 29), ("1.35.4", "1.19.6", "v1.13.9"), None),
        (
            date(2027, 1, 15),
            ("1.35.4", "1.19.6", "v1.13.9"),
            "Kubernetes 1.35 reaches its end of life on 28 Feb 2027 and gets no security fixes after that. Run "
            f"`pulumi config set --path 'cilium.version' {DEFAULT_CILIUM_VERSION}`, then `pulumi config set kubernetesVersion {DEFAULT_KUBERNETES_VERSION}`, and "
            "`pulumi up` after each",
        ),
        (
            date(2027, 3, 1),
            ("1.35.4", "1.20.5", "v1.13.9"),
            "Kubernetes 1.35 reached its end of life on 28 Feb",
        ),
        (
            date(2027, 3, 1),
            ("1.35.4", "1.20.5", "v1.14.8"),
            f"{DEFAULT_KUBERNETES_VERSION}` and `pulumi up`",
        ),
        (date(2027, 3, 29), ("1.36.8", "1.20.5", "v1.14.8"), None),
        (
            date(2027, 3, 30),
            ("1.36.8", "1.20.5", "v1.14.8"),
            "untestedVersions' true`, then `pulumi",
        ),
        (
            date(2026, 12, 1),
            ("1.31.4", "1.18.3", "v1.13.9"),
            "1.31 has reached its end of life and gets no",
        ),
        (date(2027, 6, 1), ("1.99.0", "1.20.5", "v1.13.9"), None),
    ],
)
def test_kubernetes_end_of_life_is_announced_with_upgrade_commands(
    day: date, versions: tuple[str, str, str], expected: str | None
) -> None:
    end = deadline(versions[0], day)
    text = end and f"{end}. {upgrade_advice(versions[::-1], 'kubernetesVersion')}"

    assert (expected or "") in (text or "")
    assert (text is None) == (expected is None)


@pytest.mark.parametrize(
    ("day", "chart", "expected"),
    [
        (date(2027, 7, 28), "2.22.1", None),
        (date(2027, 7, 29), "2.22.1", "ends on 27 Oct 2027"),
        (date(2027, 10, 27), "2.20.0", "ended on 27 Oct 2027"),
        (date(2027, 10, 27), "2.24.3", "ended on 27 Oct 2027"),
        (date(2027, 10, 27), "3.0.0", "does not know whether the chart hcloud-csi 3.0.0"),
    ],
)
def test_the_end_of_support_for_a_csi_driver_is_announced(
    day: date, chart: str, expected: str | None
) -> None:
    text = volumes_deadline(chart, day)

    assert (text is None) == (expected is None)
    assert (expected or "") in (text or "")


def test_newer_versions_that_are_tested_together_are_suggested() -> None:
    new = (DEFAULT_TALOS_VERSION, DEFAULT_CILIUM_VERSION, DEFAULT_KUBERNETES_VERSION)
    assert newer_versions(*new) is None
    assert newer_versions("v1.99.0", "1.99.0-rc.1", "1.99.0") is None

    talos, cilium, kubernetes = new
    text = newer_versions("v1.14.8", cilium, "1.35.2")
    assert f"update to: talosVersion {talos}, kubernetesVersion {kubernetes} (docs" in (text or "")
    # No more than the next minor, which is all that a run can reach.
    assert "kubernetesVersion 1.35" in (newer_versions("v1.13.13", cilium, "1.34.2") or "")


def test_advice_reaches_talos_1_15_only_with_a_cilium_and_a_kubernetes_that_run_on_it() -> None:
    steps = re.findall(
        r"(cilium.version|talosVersion|kubernetesVersion)'? v?1",
        upgrade_advice(("v1.14.9", "1.19.6", "1.32.4"), "talosVersion"),
    )

    assert sorted(steps[:-1]) == ["cilium.version", "kubernetesVersion"]
    assert steps[-1] == "talosVersion"


def test_advice_moves_cilium_one_minor_version_at_a_time() -> None:
    start = DEFAULT_TALOS_VERSION, "1.18.5", "1.33.10"
    next_minor = CILIUM_RELEASES[Minor(1, 19)]
    (problem,) = skew_problems(None, parse("1.34.10"), parse("1.18.5"))

    assert not is_accepted(start, (start[0], "1.20.5", start[2]))
    assert not is_accepted((start[0], "1.20.5", start[2]), start)
    assert f"cilium.version {next_minor}" in (newer_versions(*start) or "")
    assert f"cilium.version {next_minor}" in (upgrade_advice(start, "kubernetesVersion")).replace(
        "'", ""
    )
    assert f"set cilium.version to {next_minor}" in problem.fix
