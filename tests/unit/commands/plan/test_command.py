"""How `oxide plan` interprets and reports previews from real runs."""

import copy
import json
from dataclasses import replace
from pathlib import Path

import pytest

from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.nodes.preview.announcement import Effect
from oxide_components.cluster.state.preview import read
from oxide_components.commands import dispatch
from oxide_components.commands.__main__ import main
from oxide_components.commands.plan.command import Plan, as_text, plan_of
from oxide_components.commands.plan.other_changes import OtherChange
from oxide_components.commands.state.stack import PulumiCli
from tests.support.previews import FOLDER, SETTINGS

CONTROL_PLANES = ["lab-cp-1", "lab-cp-2", "lab-cp-3"]
WORKERS = ["lab-worker-1", "lab-worker-2"]


def _plan(name: str) -> Plan:
    return plan_of(read((FOLDER / f"{name}.json").read_text()))


def _rows(name: str) -> list[tuple[str, str, str, str]]:
    """The node, effect, predecessors and etcd votes of every step."""
    return [
        (step.node, step.effect, ", ".join(step.after), step.votes_text)
        for step in _plan(name).nodes
    ]


def test_a_talos_upgrade_reboots_one_node_at_a_time_and_keeps_the_quorum() -> None:
    assert _rows("talos") == [
        ("lab-cp-1", Effect.REBOOTED, "", "2 of 3"),
        ("lab-cp-2", Effect.REBOOTED, "lab-cp-1", "2 of 3"),
        ("lab-cp-3", Effect.REBOOTED, "lab-cp-2", "2 of 3"),
        ("lab-worker-1", Effect.REBOOTED, "lab-cp-3", ""),
        ("lab-worker-2", Effect.REBOOTED, "lab-worker-1", ""),
    ]


def test_type_talos_and_config_of_a_node_change_in_one_row() -> None:
    (change,) = (step.change for step in _plan("together").nodes if step.node == "lab-worker-1")

    assert change.startswith("cx33 -> cx43, keeping its disk size")
    assert "; Talos v1.14.6 -> v1.14.8; machine.udev.rules" in change


def test_the_old_generation_is_deleted_after_the_new_one_is_created() -> None:
    assert _rows("generation") == [
        ("lab-worker-g2-1", Effect.CREATED, "", ""),
        ("lab-worker-g2-2", Effect.CREATED, "", ""),
        ("lab-worker-2", Effect.DELETED, "lab-worker-g2-2", ""),
        ("lab-worker-1", Effect.DELETED, "lab-worker-2", ""),
    ]


def test_deleted_control_planes_no_longer_count_as_etcd_members() -> None:
    assert _rows("control-planes")[:2] == [
        ("lab-cp-3", Effect.DELETED, "", "2 of 2"),
        ("lab-cp-2", Effect.DELETED, "lab-cp-3", "1 of 1"),
    ]


def test_nodes_outside_the_canary_wait_and_do_not_block_it() -> None:
    rows = _rows("canary")

    assert [row[0] for row in rows if row[1] == Effect.WAITING] == [*CONTROL_PLANES, WORKERS[0]]
    assert ("lab-worker-2", Effect.REBOOTED, "", "") in rows


def test_rebooting_the_only_control_plane_shows_an_api_outage() -> None:
    text = (FOLDER / "talos.json").read_text()
    preview = json.loads(text)
    preview["steps"] = [
        step for step in preview["steps"] if not step["urn"].endswith(("-cp-2", "-cp-3"))
    ]

    (first, *_) = plan_of(read(json.dumps(preview))).nodes

    assert (first.node, first.votes_text) == ("lab-cp-1", "0 of 1, no Kubernetes API")


@pytest.mark.parametrize(
    ("name", "prices"),
    [
        ("label", [44.95, 44.95]),
        ("scale", [44.95, 53.94]),
        ("control-planes", [44.95, 26.97]),
        ("server-type", [44.95, 59.95]),
    ],
)
def test_the_plan_has_the_monthly_price_before_and_after(name: str, prices: list[float]) -> None:
    assert _plan(name).monthly_price == prices


@pytest.mark.parametrize(
    ("name", "minutes"), [("label", 0), ("scale", 2), ("generation", 4), ("talos", 17)]
)
def test_the_estimated_duration_follows_the_critical_path(name: str, minutes: int) -> None:
    assert _plan(name).minutes == minutes


def test_a_new_cluster_takes_longer_than_new_nodes() -> None:
    preview = json.loads((FOLDER / "scale.json").read_text())
    for step in preview["steps"]:
        step.pop("oldState", None)

    assert plan_of(read(json.dumps(preview))).minutes == 8


def test_nodes_that_the_cluster_has_not_counted_are_added_to_its_cost() -> None:
    preview = json.loads((FOLDER / "scale.json").read_text())
    cost = {"currency": "EUR", "amounts": [50, 60, 200], "nodes": [*CONTROL_PLANES, *WORKERS]}
    fact = {"urn": "cluster", "message": f"OXIDE_FACTS {json.dumps({'cost': cost})}"}
    preview["diagnostics"].append(fact)

    text = as_text(plan_of(read(json.dumps(preview))), markdown=False)

    assert "- Monthly cost: 50.00 -> 68.99 to 208.99 EUR (" in text


def test_the_cost_is_unknown_without_prices_from_hetzner() -> None:
    preview = json.loads((FOLDER / "scale.json").read_text())
    preview["diagnostics"] = []

    assert "Monthly cost: unknown" in as_text(plan_of(read(json.dumps(preview))), markdown=False)


@pytest.mark.parametrize("name", SETTINGS)
def test_the_markdown_plan_describes_each_kind_of_change(name: str) -> None:
    expected = {
        "scale": "**Nodes: 1 created**|lab-worker-3|new server: cx33",
        "generation": "**Nodes: 2 created, 2 drained and deleted**",
        "label": '**Nodes: 2 changed with no reboot**|machine.nodeLabels["example.com/disk"]',
        "talos": "**Nodes: 5 drained and rebooted**|Talos v1.14.6 -> v1.14.8",
        "canary": "1 drained and rebooted, 4 waiting**|waits (rollout.canary)",
        "server-type": "**Nodes: 2 drained and rebooted**|cx33 -> cx43, keeping its disk size",
        "together": "**Nodes: 5 drained and rebooted**|Talos v1.14.6 -> v1.14.8",
        "control-planes": "**Nodes: 2 drained and deleted, 3 changed with no reboot**",
        "refused": "**`pulumi up` is refused and changes nothing**|10.0.16.0/20 cannot become 10.0.64.0/20",
    }
    text = as_text(_plan(name), markdown=True)

    for part in expected[name].split("|"):
        assert part in text
    # Pulumi's own prefix, which precedes each error, is removed.
    assert "has a problem" not in text


def test_a_restart_of_etcd_shows_the_members_that_keep_voting() -> None:
    preview = (FOLDER / "talos.json").read_text().replace("drained and rebooted", "etcd restart")

    text = as_text(plan_of(read(preview)), markdown=True)

    assert "changed with etcd restart**" in text
    assert "2 of 3" in text


def test_a_pipe_in_a_markdown_cell_is_escaped() -> None:
    preview = (FOLDER / "label.json").read_text().replace("example.com/disk", "a|b")

    assert 'nodeLabels["a\\|b"]' in as_text(plan_of(read(preview)), markdown=True)


class _Pulumi(PulumiCli):
    def __init__(self, output: str, code: int) -> None:
        self._output = output
        self._code = code

    def read(self, *args: str, **_variables: str) -> str:
        if args[0] != "preview":
            return "{}"
        if self._code:
            raise PulumiError("no such stack", self._output)
        return self._output


@pytest.mark.parametrize(
    ("name", "code", "options", "exit_code"),
    [
        ("scale", 0, [], 0),
        ("scale", 0, ["--detailed-exitcode"], 2),
        ("refused", 255, [], 1),
        ("refused", 255, ["--detailed-exitcode", "--json"], 1),
        # A preview that failed without a reason is not used at all.
        ("scale", 255, ["--json"], 1),
        ("", 255, [], 1),
    ],
)
def test_plan_exits_with_1_on_errors_and_optionally_with_2_on_changes(
    name: str,
    code: int,
    options: list[str],
    exit_code: int,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    output = Path(FOLDER, f"{name}.json").read_text() if name else ""
    monkeypatch.setattr(dispatch, "PulumiCli", lambda *_: _Pulumi(output, code))

    assert main(["plan", *options]) == exit_code
    printed = capsys.readouterr()
    if name != "refused" and code:
        assert (printed.out, printed.err) == ("", "oxide: Pulumi: no such stack\n")


def test_a_stack_without_changes_and_one_without_a_cluster_have_a_plan() -> None:
    preview = json.loads((FOLDER / "label.json").read_text())
    unchanged_steps = [{**step, "op": "same"} for step in preview["steps"]]

    unchanged = plan_of(read(json.dumps({"steps": unchanged_steps})))
    empty = plan_of(read("{}"))

    assert (unchanged.nodes, unchanged.has_changes) == ([], False)
    assert as_text(empty, markdown=False) == "Nodes: no changes\n"


def test_a_drain_without_a_restart_is_shown() -> None:
    preview = (FOLDER / "label.json").read_text().replace(Effect.SERVING, Effect.DRAINED)

    assert "**Nodes: 2 drained**" in as_text(plan_of(read(preview)), markdown=True)


def test_other_changes_are_listed_by_their_physical_names() -> None:
    def step(
        kind: str, logical: str, parent: str = "oxide:index:Cluster$", **inputs: object
    ) -> dict:
        state = {"type": kind, "custom": True, "inputs": inputs}
        return {
            "op": "update",
            "urn": f"urn:pulumi:s::p::{parent}{kind}::{logical}",
            "newState": state,
        }

    def text(*steps: dict) -> str:
        return as_text(plan_of(read(json.dumps({"steps": steps}))), markdown=True)

    internal_step = step("oxide:index:CloudNodes", "cluster-cloud-nodes")
    steps = (
        internal_step,
        step("hcloud:index/loadBalancer:LoadBalancer", "cluster-api", name="prod-api"),
        step("kubernetes:helm.sh/v3:Release", "cluster-csi", name="hcloud-csi"),
        step("kubernetes:core/v1:Secret", "cluster-token", metadata={"name": "hcloud"}),
        step("aws:s3/bucket:Bucket", "backups", parent=""),
    )

    assert text(*steps).endswith(
        "- Other changes: update load balancer prod-api, update Helm release hcloud-csi, "
        "update Secret hcloud, update Bucket backups"
    )
    assert text(internal_step).endswith(
        "- The update only saves changed settings in the Pulumi state"
    )
    # For example, a new label or firewall. The node itself does not change.
    server = step("hcloud:index/server:Server", "cluster-cp-1", name="prod-cp-1")
    assert text(server).endswith("- Other changes: update server prod-cp-1")


def _as_deleted(step: dict) -> None:
    state = step.pop("newState")
    step["op"] = "delete"
    step["oldState"] |= {key: state[key] for key in ("type", "custom", "dependencies")}


def test_nodes_whose_pool_or_cluster_is_deleted_go_after_all_other_steps() -> None:
    preview = json.loads((FOLDER / "talos.json").read_text())
    preview["steps"].sort(key=lambda step: step["urn"].endswith("worker-1"))
    for step in preview["steps"]:
        if "-worker-" in step["urn"]:
            _as_deleted(step)

    plan = plan_of(read(json.dumps(preview)))

    assert [(step.node, step.effect, *step.after) for step in plan.nodes[3:]] == [
        ("lab-worker-2", Effect.DELETED, "lab-cp-3"),
        ("lab-worker-1", Effect.DELETED, "lab-worker-2"),
    ]
    assert not any("server" in change.text for change in plan.others)


def test_a_node_that_only_gets_another_urn_is_not_announced_as_deleted() -> None:
    preview = json.loads((FOLDER / "scale.json").read_text())
    (node,) = (step for step in preview["steps"] if step["urn"].endswith(":Node::cluster-worker-2"))
    old = {**copy.deepcopy(node), "urn": f"{node['urn']}-old"}
    _as_deleted(old)
    preview["steps"].append(old)

    assert [step.node for step in plan_of(read(json.dumps(preview))).nodes] == ["lab-worker-3"]


@pytest.mark.parametrize(("is_retained", "verb"), [(False, "delete"), (True, "stop managing")])
def test_the_deletion_of_a_programs_own_server_is_listed(is_retained, verb) -> None:
    kind = "hcloud:index/server:Server"
    state = {"type": kind, "custom": True, "outputs": {"name": "database"}}
    state["retainOnDelete"] = is_retained
    step = {"op": "delete", "urn": f"urn:pulumi:s::p::{kind}::db", "oldState": state}

    plan = plan_of(read(json.dumps({"steps": [step]})))

    assert [change.text for change in plan.others] == [f"{verb} server database"]


def test_a_node_whose_server_exists_gets_no_new_server() -> None:
    """A failed run has created the server, or the `Node` resource has a new name."""
    preview = json.loads((FOLDER / "label.json").read_text())
    preview["diagnostics"] = []
    (node,) = (step for step in preview["steps"] if step["urn"].endswith(":Node::cluster-worker-2"))
    node["op"] = "create"
    del node["oldState"]

    (row,) = plan_of(read(json.dumps(preview))).nodes

    assert (row.node, row.effect) == ("lab-worker-2", Effect.UNCERTAIN)
    assert row.change == "finishes its creation, so it may be drained and rebooted"


def test_the_price_is_known_after_the_servers_were_renamed() -> None:
    preview = json.loads((FOLDER / "label.json").read_text())
    for step in preview["steps"]:
        if "server_urn" in (recorded := step.get("oldState", {}).get("outputs", {})):
            recorded["server_urn"] += "-old"

    assert plan_of(read(json.dumps(preview))).monthly_price == [44.95, 44.95]


def test_many_new_resources_are_counted_and_hide_no_other_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    new = [f"create primary IP prod-cp-{index}" for index in range(22)]
    others = [
        "delete firewall prod-edge",
        *new,
        "restore etcd from the snapshot if etcd has no data",
    ]

    def lines(*others: str) -> list[str]:
        changes = [OtherChange(text, text.startswith("create ")) for text in others]
        return as_text(Plan((), others=changes), markdown=False).splitlines()[2:]

    assert lines(*others) == [
        "- Other changes: delete firewall prod-edge, restore etcd from the snapshot if",
        "  etcd has no data, create 22 resources",
    ]
    assert lines(*new[:2]) == [f"- Other changes: {new[0]}, {new[1]}"]


@pytest.mark.parametrize("markdown", [True, False])
def test_a_message_with_a_list_keeps_its_lines(markdown: bool) -> None:
    message = {"severity": "info", "message": "Permanent:\n  location: nbg1\n  size: 100\n"}
    plan = plan_of(read(json.dumps({"diagnostics": [message]})))

    assert "- Permanent:\n  - location: nbg1\n  - size: 100" in as_text(plan, markdown=markdown)


def test_json_names_an_effect_as_the_table_does(monkeypatch, capsys) -> None:
    preview = (FOLDER / "label.json").read_text()
    monkeypatch.setattr(dispatch, "PulumiCli", lambda *_: _Pulumi(preview, 0))

    main(["plan", "--json"])

    nodes = json.loads(capsys.readouterr().out)["nodes"]
    assert {node["effect"] for node in nodes} == {"no reboot"}


def test_slow_pods_are_mentioned_only_if_a_node_may_be_drained() -> None:
    plan = _plan("generation")
    additions = replace(plan, nodes=[step for step in plan.nodes if step.effect == Effect.CREATED])

    assert "slow to stop" in as_text(plan, markdown=True)
    assert " min\n" in as_text(additions, markdown=True)


@pytest.mark.parametrize(
    ("op", "is_change"), [("read", False), ("discard", False), ("import", True), ("delete", True)]
)
def test_looking_up_an_existing_object_is_no_change(op: str, is_change: bool) -> None:
    kind = "kubernetes:core/v1:Service"
    state = {"type": kind, "custom": True}
    step = {"op": op, "urn": f"urn:pulumi:s::p::{kind}::api", "oldState": state}

    plan = plan_of(read(json.dumps({"steps": [step]})))

    assert plan.has_changes == is_change
    assert bool(plan.others) == is_change
