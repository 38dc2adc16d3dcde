"""The examples in YAML and TypeScript run with Oxide as a Pulumi package, and its SDKs compile."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from mypy import api

from lab import paths
from lab.instance import Lab
from lab.tools import stamps
from lab.tools.build import GO_ENVIRONMENT
from oxide_components import Cluster, WorkerPool
from tests.lab.helpers.examples import set_as_in_readme
from tests.lab.helpers.packages import copied_package
from tests.lab.helpers.stacks import TRACEBACK, Stack, run_shell
from tests.support.recording import record
from tests.support.secret_patches import PLANTED, STORED_AS_SECRET
from tests.support.soak import only_in_soak

LAB = paths.ROOT / "lab"
SDKS = paths.LAB / "sdks"
MODULE = "example.com/pulumi-oxide/sdk/go"
"""Pulumi's name for the module of a package without a repository."""

NODES = ["yaml-batch-1", "yaml-cp-1", "yaml-worker-1"]

PYTHON = """
import pulumi
import pulumi_oxide as oxide

prod = oxide.Cluster("prod", workers=3, addons=oxide.AddonsArgs(csi=True))
oxide.WorkerPool("batch", join=prod.join, count=2)
for name in ("kubeconfig", "talosconfig", "nodes", "admin_cidrs", "join"):
    pulumi.export(name, getattr(prod, name))
"""


FRAGMENT_HEAD = "import pulumi\nimport oxide_components as oxide\nplane: oxide.ControlPlane\ncluster: oxide.Cluster\n"
"""The names that a fragment in the manual takes from the program above it."""

AUTOMATION = """
const { LocalWorkspace } = require("@pulumi/pulumi/automation");
const program = async () => require("./out/program.js");
const names = { stackName: "typescript", projectName: "oxide-typescript" };
LocalWorkspace.selectStack({ ...names, program }, { workDir: process.argv[2] })
  .then((stack) => stack.preview({ onOutput: console.log }));
"""
"""Previews a program without the Node.js language host, which only Pulumi's releases have."""

IN_THE_LAB = {
    "controlPlanes": 1,
    "adminCidrs": ["127.0.0.0/8"],
    "cilium": {"chart": str(LAB / "charts" / "cilium")},
}
"""The arguments that a cluster needs in addition to those of the examples."""


def _run(*command: object, folder: Path, **options: Any) -> str:
    """Output of a command that has to succeed."""
    process = subprocess.run(
        [str(word) for word in command],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        **options,
    )
    assert process.returncode == 0, process.stdout
    return process.stdout


@pytest.fixture(scope="module")
def schema(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The schema that the plugin returns to `pulumi package add`."""
    home = {"PULUMI_HOME": str(tmp_path_factory.mktemp("pulumi")), "PULUMI_SKIP_UPDATE_CHECK": "1"}
    plugin = paths.VENV / "bin" / "pulumi-resource-oxide"
    return subprocess.run(
        [paths.BIN / "pulumi", "package", "get-schema", plugin],
        env={**os.environ, **home},
        check=True,
        capture_output=True,
        text=True,
    ).stdout


@pytest.fixture(scope="module")
def sdks(schema: str) -> Path:
    """A directory for each language, regenerated only if the schema or the generator changes."""
    generator = LAB / "sdk-generator"
    digest = stamps.digest([schema, stamps.source_digest(generator), (LAB / "go.mod").read_bytes()])
    if not stamps.is_current("sdks", digest, [SDKS / "python"]):
        for language in ("go", "nodejs", "python"):
            shutil.rmtree(SDKS / language, ignore_errors=True)
        environment = {**os.environ, **GO_ENVIRONMENT}
        _run("go", "run", "./sdk-generator", SDKS, folder=LAB, input=schema, env=environment)
        stamps.record("sdks", digest)
    return SDKS


@pytest.fixture(scope="module")
def clone(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A copy of the repository, after `pulumi install` in the YAML example."""
    clone = copied_package(tmp_path_factory.mktemp("clone"))
    shutil.copy(paths.ROOT / "requirements.txt", clone)
    installed = shutil.ignore_patterns(".venv", "sdks", "node_modules")
    for folder in ("plugin", "examples/yaml", "examples/typescript"):
        shutil.copytree(paths.ROOT / folder, clone / folder, ignore=installed, dirs_exist_ok=True)
    with pytest.MonkeyPatch.context() as patch:
        # Oxide's dependencies come from the virtualenv of these tests.
        patch.setenv("PIP_NO_DEPS", "1")
        patch.setenv("PYTHONPATH", str(next(paths.VENV.glob("lib/python*/site-packages"))))
        Stack(lab, clone / "examples" / "yaml", "yaml").ok("install")
        yield clone


@pytest.fixture(scope="module")
def yaml_stack(lab: Lab, clone: Path) -> Iterator[Stack]:
    """The YAML example, with a second cluster and a secret patch."""
    stack = Stack(lab, clone / "examples" / "yaml", "yaml")
    project = yaml.safe_load((stack.project / "Pulumi.yaml").read_text())
    resources = project["resources"]
    resources["cluster"]["properties"] |= IN_THE_LAB
    west = {**resources["cluster"]["properties"], "clusterName": "west", "workers": 0}
    # The first preview does not know this value.
    peer = {"podAnnotations": {"example.com/peer": "${cluster.endpoint}"}}
    west["cilium"] = {**west["cilium"], "values": peer}
    resources["west"] = {"type": "oxide:Cluster", "properties": west}
    resources["batch"]["properties"]["configPatches"] = [{"fn::secret": STORED_AS_SECRET}]
    (stack.project / "Pulumi.yaml").write_text(json.dumps(project))
    stack.create({"workers": 1, "deletionProtection": False})
    set_as_in_readme(stack, "yaml")
    yield stack
    stack.discard()


def test_the_yaml_example_creates_the_resources_of_a_python_program(yaml_stack: Stack) -> None:
    yaml_stack.ok("up", "--yes")

    releases = [
        resource
        for resource in yaml_stack.resources()
        if resource["urn"].endswith("Release::west-cilium")
    ]
    assert "https://127." in json.dumps(releases[-1]["inputs"]["values"]["podAnnotations"])
    readme = (yaml_stack.project / "README.md").read_text()
    *_, access, nodes = re.findall(r"^    (\S.*)$", readme, re.MULTILINE)
    shown = run_shell(yaml_stack.lab, yaml_stack.project, f"{access}\n{nodes}").stdout
    assert re.findall(r"^(\S+) +Ready ", shown, re.MULTILINE) == NODES, shown
    assert _names(resource["urn"] for resource in yaml_stack.resources()) == _names(
        _declared_in_python()
    )


def test_oxide_config_masks_the_secrets_of_a_yaml_program(yaml_stack: Stack, clone: Path) -> None:
    oxide = clone / "plugin" / ".venv" / "bin" / "oxide"

    config = _run(oxide, "config", "yaml-batch-1", folder=yaml_stack.project, env=yaml_stack.env)

    assert "hostname: yaml-batch-1" in config
    assert "nodeAnnotations:\n    '[secret]': '[secret]'" in config
    assert PLANTED not in config
    # The README's permanent choices reach the pool through `join`.
    assert "10.0.128.0/17" in config
    assert "luks2" in config


@only_in_soak
def test_the_preview_names_the_alias_of_a_renamed_pool(yaml_stack: Stack) -> None:
    file = yaml_stack.project / "Pulumi.yaml"
    text = file.read_text()
    project = json.loads(text)
    pool = project["resources"]["jobs"] = project["resources"].pop("batch")
    pool["properties"]["name"] = "batch"
    file.write_text(json.dumps(project))
    run = yaml_stack.run("preview")
    file.write_text(text)

    assert run.code != 0
    assert "::oxide:index:WorkerPool::batch" in run.text, run.text


def test_a_server_of_a_yaml_program_is_replaced(yaml_stack: Stack) -> None:
    before = yaml_stack.cloud.servers.get_by_name("yaml-worker-1").id
    urns = (resource["urn"] for resource in yaml_stack.resources())
    urn = next(urn for urn in urns if urn.endswith("Server::cluster-worker-1"))

    yaml_stack.ok("up", "--yes", "--skip-preview", "--replace", urn)

    assert yaml_stack.cloud.servers.get_by_name("yaml-worker-1").id != before
    assert yaml_stack.ready_nodes() == NODES


@only_in_soak
def test_the_refused_destroy_of_a_yaml_program_has_advice_that_works(yaml_stack: Stack) -> None:
    yaml_stack.set("deletionProtection", True)
    yaml_stack.up()

    refused = yaml_stack.run("destroy", "--yes")

    assert refused.code != 0
    assert "set deletionProtection to false in your program" in refused.text
    yaml_stack.set("deletionProtection", False)
    yaml_stack.up()
    yaml_stack.ok("destroy", "--preview-only")


def test_the_yaml_example_scales_one_cluster_and_is_destroyed(yaml_stack: Stack) -> None:
    def west() -> list[str]:
        return [
            server.name
            for server in yaml_stack.cloud.servers.get_all(label_selector="cluster=west")
        ]

    yaml_stack.set("workers", 500)
    run = yaml_stack.run("preview")
    assert run.code != 0
    assert "Cluster cluster:workers: 500 is more than 100; use 0 to 100" in run.text
    assert TRACEBACK not in run.text

    yaml_stack.set("workers", 2)
    assert yaml_stack.up().changes == {"created": 4, "updated": 1}
    assert yaml_stack.ready_nodes() == [*NODES, "yaml-worker-2"]
    assert west() == ["west-cp-1"]

    yaml_stack.destroy()
    assert (yaml_stack.cloud_objects(), west()) == ({}, [])


def _declared_in_python() -> list[str]:
    """Return the URNs of the same program in Python."""

    def build() -> None:
        small = {"control_planes": 1, "admin_cidrs": ["127.0.0.0/8"]}
        Cluster("west", {**small, "workers": 0})
        cluster = Cluster("cluster", {**small, "cluster_name": "yaml", "workers": 1})
        WorkerPool("batch", {"join": cluster.join, "count": 1})

    return [resource.urn for resource in record(build).registrations]


def _names(urns: Iterable[str]) -> set[str]:
    """Return the types and names of the resources, without Pulumi's own."""
    names = {urn.split("::", 2)[2].rpartition("$")[2] for urn in urns}
    return {name for name in names if "pulumi:" not in name}


def test_the_typescript_example_compiles_and_plans_its_nodes(
    lab: Lab, clone: Path, sdks: Path
) -> None:
    if shutil.which("npm") is None:
        pytest.skip("Node.js with npm is not installed")
    package = (sdks / "nodejs" / "package.json").read_text()
    compiler = sdks / "node_modules" / ".bin" / "tsc"
    if not stamps.is_current("sdks-npm", package, [compiler]):
        (sdks / "package.json").write_text(package)
        command = ["npm", "install", "--ignore-scripts", "--no-package-lock"]
        installed = subprocess.run(command, cwd=sdks, capture_output=True, text=True, check=False)
        assert installed.returncode == 0, installed.stderr
        stamps.record("sdks-npm", package)
    stack = Stack(lab, clone / "examples" / "typescript", "typescript")
    first = "  clusterName:"
    program = (stack.project / "index.ts").read_text()
    (sdks / "program.ts").write_text(program.replace(first, f"...{json.dumps(IN_THE_LAB)},{first}"))
    options = {
        **{"strict": True, "outDir": "out", "skipLibCheck": True, "types": ["node"]},
        **{"target": "es2020", "module": "commonjs", "moduleResolution": "node"},
        "paths": {"@pulumi/oxide": ["./nodejs/index.ts"]},
    }
    project = {"compilerOptions": options, "files": ["program.ts"]}
    (sdks / "tsconfig.json").write_text(json.dumps(project))

    _run(compiler, folder=sdks)

    shutil.copy(sdks / "nodejs" / "package.json", sdks / "out" / "nodejs")
    (clone / "@pulumi").mkdir()
    (clone / "@pulumi" / "oxide").symlink_to(sdks / "out" / "nodejs")
    (sdks / "preview.js").write_text(AUTOMATION)
    stack.create({"workers": 1})
    set_as_in_readme(stack, "typescript")
    environment = {**stack.env, "NODE_PATH": str(clone)}
    planned = _run("node", "preview.js", stack.project, folder=sdks, env=environment)
    nodes = set(re.findall(r"oxide:index:Node (\S+) create", planned))
    assert nodes == {"cluster-cp-1", "cluster-worker-1", "batch-1"}


@only_in_soak
def test_the_program_in_go_passes_vet(sdks: Path, tmp_path: Path) -> None:
    program = tmp_path / "main.go"
    page = (paths.ROOT / "docs" / "components.md").read_text()
    program.write_text(re.findall(r"```go\n(.*?)```", page, re.DOTALL)[0])
    # The lab's modules have all that the SDK needs.
    shutil.copy(LAB / "go.sum", tmp_path / "go.sum")
    requirement = f"\nrequire {MODULE} v0.0.0\nreplace {MODULE} => {sdks}/go\n"
    (tmp_path / "go.mod").write_text((LAB / "go.mod").read_text() + requirement)

    environment = {**os.environ, **GO_ENVIRONMENT}
    _run("go", "vet", f"-modfile={tmp_path}/go.mod", program, folder=LAB, env=environment)


def test_python_programs_pass_mypy(
    sdks: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One with the SDK, and the documented ones, which use the package itself."""
    pages = [paths.ROOT / "docs" / name for name in ("project.md", "components.md")]
    blocks = re.findall(r"```python\n(.*?)```", "".join(map(Path.read_text, pages)), re.DOTALL)
    assert len(blocks) > 3
    files = []
    for number, program in enumerate([PYTHON, *blocks]):
        head = "" if re.search(r"(import|from) \w*oxide", program) else FRAGMENT_HEAD
        files.append(tmp_path / f"program_{number}.py")
        files[-1].write_text(head + program)
    monkeypatch.setenv("MYPYPATH", str(sdks / "python"))

    report, _, code = api.run(["--strict", "--follow-imports=silent", *map(str, files)])

    assert code == 0, report
