"""The steps of `oxide new`: questions, files and stack, installation, next steps."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from oxide_components.commands.state.stack import PulumiCli, PulumiError
from oxide_components.errors import OxideError, without_credentials

from . import dependency, questions
from .ci_files import add_ci_files, update_renovate
from .editor_schema import add_schema, update_schema
from .first_settings import first_settings
from .scripts import update_scripts
from .stock import TOKEN, check_stock, store_token


@dataclass(frozen=True, kw_only=True)
class Request:
    """The command line of `oxide new`."""

    directory: Path
    name: str | None
    stack: str | None
    config: Sequence[str] = field(repr=False)
    """KEY=VALUE pairs, which can include the token."""
    secrets_provider: str
    yes: bool
    force: bool
    generate_only: bool
    others: Sequence[str]
    """Further flags for `pulumi new`."""

    @property
    def project(self) -> Path:
        return Path(os.path.abspath(self.directory))

    @property
    def may_ask(self) -> bool:
        is_told = self.yes or self.generate_only or "--non-interactive" in self.others
        return sys.stdin.isatty() and not (is_told or os.getenv("PULUMI_SKIP_CONFIRMATIONS"))


def new(request: Request) -> None:
    """Create the project, or update Oxide in it if it exists."""
    dependency.installation()
    project = request.project
    if (project / "Pulumi.yaml").exists():
        dependency.check_dependency(project)
        dependency.add_oxide(project)
        update_scripts(project, dependency.FILES / "template")
        update_renovate(project)
        update_schema(project)
        print(f"Updated Oxide in {project}. Next, run there: pulumi install && pulumi up")
        return
    # Pulumi has the exact rule. This spares the user the questions.
    if not request.force and any(project.glob("[!.]*")):
        raise OxideError(f"{project} is not empty; name a new directory, or add --force")
    try:
        steps = _create(request)
    except EOFError:
        raise KeyboardInterrupt from None
    failure = "" if request.generate_only else _install(project)
    first = ["pulumi install"] if failure or request.generate_only else []
    print(_next_steps(request.directory, [*first, *steps]))
    if failure:
        raise OxideError(failure)


def _create(request: Request) -> list[str]:
    """Write the files and the stack, and return the commands that remain to set it up."""
    project, may_ask = request.project, request.may_ask
    stack = request.stack or project.name
    pulumi = PulumiCli(stack)
    pairs = (one.partition("=") for one in request.config)
    # Pulumi also accepts its old form of a key, `hcloud:config:token`.
    given = {key.replace(":config:", ":"): value for key, _, value in pairs}
    token = given.pop(TOKEN, "")
    steps = [] if request.generate_only else _prepare_secrets(request)
    # The token comes before any question that would show a pasted one.
    if may_ask and not token:
        token = questions.ask_for_token()
    counts = questions.node_counts(dependency.FILES / "template", given, may_ask=may_ask)
    init = ["stack", "init", f"--secrets-provider={request.secrets_provider}"]
    configure = _set_all(first_settings(counts | given))
    ask_later = f"pulumi config set --secret {TOKEN}"
    with _removed_on_failure(project):
        _generate(request, stack)
        if request.generate_only:
            commands = ([*init, stack], configure)
            return [*(shlex.join(["pulumi", *one]) for one in commands), ask_later]
        with chdir(project), _new_stack(pulumi, init):
            pulumi.read(*configure)
            if token:
                store_token(pulumi, token)
            check_stock(pulumi, may_ask=may_ask)
    return steps if token or os.getenv("HCLOUD_TOKEN") else [*steps, ask_later]


def _prepare_secrets(request: Request) -> list[str]:
    """Make sure that Pulumi can encrypt, and return the commands that the user's shell needs."""
    url = questions.backend(may_ask=request.may_ask)
    if not questions.lacks_passphrase(url, request.secrets_provider):
        return []
    variable = "PULUMI_CONFIG_PASSPHRASE"
    if not request.may_ask:
        raise OxideError(f"the stack's secrets need a passphrase; set {variable}")
    os.environ[variable] = questions.ask_for_passphrase()
    return [f"read -rs {variable} && export {variable}    # type the passphrase"]


def _set_all(settings: Mapping[str, str]) -> list[str]:
    return ["config", "set-all", "--path", *(f"--plaintext={k}={v}" for k, v in settings.items())]


def _generate(request: Request, stack: str) -> None:
    project = request.project
    with tempfile.TemporaryDirectory() as work:
        ignore = shutil.ignore_patterns("__pycache__")
        template = Path(work, "template")
        shutil.copytree(dependency.FILES / "template", template, ignore=ignore)
        # Wheels do not reliably keep file modes.
        for script in (template / "bin").iterdir():
            script.chmod(0o755)
        if shutil.which("uv") is None:
            print(f"uv ({dependency.UV_PAGE}) is not on PATH, so the project uses pip.")
            dependency.switch_to_pip(template)
        elif (project / "pyproject.toml").exists():
            # `--force` would overwrite the user's file.
            (template / "pyproject.toml").unlink()
        add_ci_files(template, stack)
        _pulumi(
            PulumiCli(None),
            *("new", str(template), "--generate-only", "--yes", "--dir", str(project)),
            *("--name", request.name or project.name, *["--force"] * request.force),
            *("--description", "A Kubernetes cluster on Hetzner Cloud", *request.others),
        )
    # Pulumi records the template's path, which is temporary.
    file = project / "Pulumi.yaml"
    file.write_text(re.sub(r"(?m)^  pulumi:tags:\n(?:    .*\n)*", "", file.read_text()))
    add_schema(project, stack)
    dependency.add_oxide(project)


def _pulumi(pulumi: PulumiCli, *arguments: str, fix: str = "") -> None:
    """Run a command, and report a failure without the long list of arguments."""
    try:
        pulumi.read(*arguments)
    except PulumiError as error:
        reason = str(error).removeprefix(f"pulumi {' '.join(arguments)}: ")
        raise OxideError(without_credentials(f"pulumi {arguments[0]}: {reason}{fix}")) from None


@contextmanager
def _removed_on_failure(project: Path) -> Iterator[None]:
    """Delete the new files after an error or Ctrl-C. A second run would take them for a project."""
    existed, before = project.exists(), set(project.glob("*"))
    try:
        yield
    except BaseException:
        for path in set(project.glob("*")) - before:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        if not existed and project.exists():
            project.rmdir()
        raise


@contextmanager
def _new_stack(pulumi: PulumiCli, init: Sequence[str]) -> Iterator[None]:
    """Create the stack, and remove it after an error or Ctrl-C."""
    _pulumi(pulumi, *init, fix="; if the name is the problem, choose another with --stack")
    try:
        yield
    except BaseException:
        with suppress(PulumiError):
            pulumi.read("stack", "rm", "--yes")
        raise


def _install(project: Path) -> str:
    """Install with one line of progress, and return an error message or ""."""
    print("\nInstalling Oxide and Pulumi's providers... ", end="", flush=True)
    start = time.monotonic()
    try:
        done = subprocess.run(
            ["pulumi", "--non-interactive", "install"],
            cwd=project,
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
    except KeyboardInterrupt:
        print(f"\nTo finish, run `pulumi install` in {project}.")
        raise
    if done.returncode == 0:
        print(f"done in {time.monotonic() - start:.0f} s.")
        return ""
    print("failed:", *without_credentials(done.stdout).splitlines()[-15:], sep="\n  ")
    return "`pulumi install` failed; fix the cause above, then continue with these steps"


def _next_steps(directory: Path, setup: Sequence[str]) -> str:
    commands = [
        f"cd {shlex.quote(str(directory))}",
        *setup,
        "pulumi up --suppress-outputs    # creates the cluster; some settings cannot change later",
        'eval "$(bin/oxide access)"      # sets KUBECONFIG and TALOSCONFIG',
        "kubectl get nodes",
    ]
    head = "\nThe project is ready to commit. Review its settings, then create the cluster:\n"
    manual = "Messages cite pages of the manual. To read one: bin/oxide docs docs/production.md"
    return "\n    ".join([head, *commands]) + f"\n\n{manual}"
