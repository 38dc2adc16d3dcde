"""Runs `pulumi preview --json`."""

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.state.preview import Preview, read
from oxide_components.cluster.state.records import ServerRecord
from oxide_components.commands.output.streams import allow
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.components.machine_config.dry_run import strings_in


def next_run(pulumi: PulumiCli, *, refresh: bool = False) -> Preview:
    """Run a preview and return it, even if it has errors. Raise PulumiError if it cannot run."""
    options = ["--refresh"] if refresh else []
    try:
        preview = read(
            pulumi.read("preview", "--json", "--show-sames", *options, **{PLAN_DATA: "true"})
        )
    except PulumiError as error:
        if not (error.output.startswith("{") and (preview := read(error.output)).refusals):
            raise
    # The state does not have the names of new servers yet.
    allow(strings_in([step.new(ServerRecord).hetzner_name for step in preview.of(SERVER)]))
    return preview
