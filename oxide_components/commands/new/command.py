"""The steps of `oxide new`: questions, files and stack, installation, next steps."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from oxide_components.clients.pulumi_errors import PulumiError, passphrase_command
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.formats.project_file import find_project_file, read_project
from oxide_components.errors import OxideError
from oxide_components.messages.config_commands import set_command
from oxide_components.messages.redaction import without_credentials
from oxide_components.settings.parsing.unknown_keys import TOKEN

from . import dependency, dialogue
from .arguments import check_names, config_values
from .ci_files import add_ci_files, update_renovate
from .draft import Draft
from .editor_schema import add_schema, update_schema
from .scripts import update_scripts
from .stack_file import existing_config, stack_file, start_stack_file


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
    def project_name(self) -> str:
        return self.name or self.project.name

    @property
    def stack_name(self) -> str:
        return self.stack or self.project.name

    @property
    def stack_file(self) -> Path:
        return stack_file(self.project, self.stack_name)

    @property
    def may_ask(self) -> bool:
        is_unattended = self.yes or self.generate_only or "--non-interactive" in self.others
        return sys.stdin.isatty() and not (is_unattended or os.getenv("PULUMI_SKIP_CONFIRMATIONS"))


def new(request: Request) -> None:
    """Create the project, or update Oxide in it if it exists."""
    dependency.installation()
    project = request.project
    if (project / "Pulumi.yaml").exists():
        dependency.check_dependency(project)
        _refuse_further_stack(request)
        dependency.add_oxide(project)
        update_scripts(project, dependency.FILES / "template")
        update_renovate(project)
        update_schema(project)
        if request.config:
            print("warning: --config is ignored in an existing project; use `pulumi config set`")
        print(f"Updated Oxide in {project}. Next, run there: pulumi install && pulumi up")
        return
    _refuse_copy_inside_project(request)
    _check_arguments(request)
    try:
        draft, steps = _valid_config(request)
    except EOFError, KeyboardInterrupt:
        print("\nNothing was created.")
        raise KeyboardInterrupt from None
    with _removed_on_failure(project):
        _generate(request)
        if not request.generate_only:
            _create_stack(request, draft)
    failure = "" if request.generate_only else _install(project)
    first = ["pulumi install"] if failure or request.generate_only else []
    print(_next_steps(request, [*first, *steps]))
    if failure:
        raise OxideError(failure)


def _refuse_further_stack(request: Request) -> None:
    """Reject `--stack qa` in an existing project, where the user means to add that stack."""
    if not request.stack or request.stack_file.exists():
        return
    project = request.project
    init = ["pulumi", "stack", "init", request.stack]
    if request.secrets_provider != "default":
        init += [f"--secrets-provider={request.secrets_provider}"]
    names = sorted(file.stem.removeprefix("Pulumi.") for file in project.glob("Pulumi.*.yaml"))
    if names:
        organization, slash, _ = request.stack.rpartition("/")
        source = project.name if project.name in names else names[0]
        init += ["--copy-config-from", f"{organization}{slash}{source}"]
    raise OxideError(
        f"{project} is an existing project, so nothing was changed. To add the stack, run "
        f"`cd {shlex.quote(str(project))} && {shlex.join(init)}`, and continue with step 2 of "
        "docs/operations.md#adding-a-staging-cluster. To update Oxide, omit --stack"
    )


def _refuse_copy_inside_project(request: Request) -> None:
    """Reject `oxide new prod` inside the project prod, where the user means to update Oxide."""
    file = find_project_file(request.project)
    if file is None or request.name or request.stack or request.force:
        return
    is_same_name = request.project_name in (file.parent.name, read_project(file)["name"])
    if is_same_name and (file.parent / "bin" / "pulumi-resource-oxide").exists():
        directory = shlex.quote(os.path.relpath(file.parent))
        raise OxideError(
            f"{request.directory} would be a new project inside the project {file.parent}. To "
            f"update Oxide there, repeat the command with `{directory}` as the directory. For "
            "a second project, choose another name"
        )


def _check_arguments(request: Request) -> None:
    """Spare the user the questions if `pulumi new` would fail."""
    project = request.project
    nearest = next(path for path in (project, *project.parents) if path.exists())
    if not (nearest.is_dir() and os.access(nearest, os.W_OK)):
        raise OxideError(f"{nearest} is not a directory that you can write to; name another")
    if not request.force and any(project.glob("[!.]*")):
        raise OxideError(f"{project} is not empty; name a new directory, or add --force")
    check_names(request.project_name, request.stack_name)
    if not request.others:
        return
    if not request.others[0].startswith("-"):
        raise OxideError(
            "there are too many arguments; name one directory, and write each setting as "
            "`-c KEY=VALUE`"
        )
    _pulumi(PulumiCli(None), "new", "--help", *request.others, fix="; see `oxide new --help`")


def _valid_config(request: Request) -> tuple[Draft, list[str]]:
    """Return the stack's config, and the commands that the user has to run before `pulumi up`."""
    given = config_values(request.config, request.project_name)
    token = given.pop(TOKEN, "").strip()
    draft = Draft(
        directory=request.project,
        project=request.project_name,
        stack=request.stack_name.rpartition("/")[2],
        given=given,
        existing=existing_config(request.stack_file, request.project_name),
    )
    if not request.generate_only:
        return dialogue.complete(draft, token, request.secrets_provider, may_ask=request.may_ask)
    dialogue.report(draft, None)
    return draft, [
        shlex.join(["pulumi", *_stack_init(request), request.stack_name]),
        shlex.join(["pulumi", *_set_plain_values(draft)]),
        *(set_command(path, secret=True).strip("`") for path in draft.secrets),
        dialogue.SET_TOKEN,
    ]


def _create_stack(request: Request, draft: Draft) -> None:
    pulumi = PulumiCli(request.stack_name)
    with chdir(request.project), _new_stack(pulumi, _stack_init(request)):
        _pulumi(pulumi, *_set_plain_values(draft))
        for path, value in draft.secrets.items():
            # Other users can read argument lists, but not stdin.
            pulumi.write(value, "config", "set", "--secret", "--path", path)


def _stack_init(request: Request) -> list[str]:
    return ["stack", "init", f"--secrets-provider={request.secrets_provider}"]


def _set_plain_values(draft: Draft) -> list[str]:
    # An empty value keeps the place of a secret in a list.
    values = draft.values | dict.fromkeys(draft.secrets, "")
    flags = (f"--plaintext={path}={value}" for path, value in values.items())
    return ["config", "set-all", "--path", *flags]


def _generate(request: Request) -> None:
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
        add_ci_files(template, request.stack_name)
        _pulumi(
            PulumiCli(None),
            *("new", str(template), "--generate-only", "--yes", "--dir", str(project)),
            *("--name", request.project_name, *["--force"] * request.force),
            *("--description", "A Kubernetes cluster on Hetzner Cloud", *request.others),
            # The template's plugin is Oxide's own. Pulumi before 3.282 rejects the equivalent flag.
            PULUMI_OPTION_TRUST_TEMPLATE_PLUGINS="true",
        )
    # Pulumi records the template's path, which is temporary.
    file = project / "Pulumi.yaml"
    file.write_text(re.sub(r"(?m)^  pulumi:tags:\n(?:    .*\n)*", "", file.read_text()))
    start_stack_file(request.stack_file, request.project_name)
    add_schema(project, request.stack_file)
    dependency.add_oxide(project)


def _pulumi(pulumi: PulumiCli, *arguments: str, fix: str = "", **variables: str) -> None:
    """Run a command, and report a failure without the long list of arguments."""
    try:
        pulumi.read(*arguments, **variables)
    except PulumiError as error:
        raise OxideError(without_credentials(f"pulumi {arguments[0]}: {error}{fix}")) from None


@contextmanager
def _removed_on_failure(project: Path) -> Iterator[None]:
    """Delete the new files after an error or Ctrl-C. A second run would take them for a project."""
    before = set(project.glob("*"))
    new_directories = [path for path in (project, *project.parents) if not path.exists()]
    try:
        yield
    except BaseException:
        for path in set(project.glob("*")) - before:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        for directory in new_directories:
            with suppress(OSError):
                directory.rmdir()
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
        process = subprocess.run(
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
    if process.returncode == 0:
        print(f"done in {time.monotonic() - start:.0f} s.")
        return ""
    print("failed:", *without_credentials(process.stdout).splitlines()[-15:], sep="\n  ")
    return "`pulumi install` failed; fix the cause above, then continue with these steps"


def _next_steps(request: Request, setup: Sequence[str]) -> str:
    commands = [
        # An absolute path also works after `oxide new prod && cd prod`.
        f"cd {shlex.quote(str(request.project))}",
        *setup,
        "pulumi up --suppress-outputs",
        'eval "$(bin/oxide access)"',
        "kubectl get nodes",
    ]
    head = (
        f"\nThe project is ready to commit. Review {request.stack_file.name}: some settings cannot "
        "change later. Then run:\n"
    )
    hint = "`read` waits for you to type the passphrase.\n" if passphrase_command() in setup else ""
    manual = "Messages cite pages of the manual. To read one: bin/oxide docs docs/production.md"
    return "\n    ".join([head, *commands]) + f"\n\n{hint}{manual}"
