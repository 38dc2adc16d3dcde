"""An object that ends up in a log or an exception does not show the secrets that it holds."""

import pytest

from oxide_components.clients.kubernetes.kubeconfig import Credentials
from oxide_components.clients.kubernetes.release_objects import ReleaseObject
from oxide_components.clients.talos.config_errors import Rejection
from oxide_components.clients.talos.controllers import Failure
from oxide_components.cluster.nodes.view import NodeView
from oxide_components.cluster.run_data.handovers import OlderRecord
from oxide_components.commands.new.account import Lookup
from oxide_components.commands.new.command import Request
from oxide_components.commands.new.draft import Draft
from oxide_components.commands.state.stack_secrets import StackSecrets
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.components.machine_config.dry_run import DesiredConfig, Received
from oxide_components.engine.run import Run
from oxide_components.errors import Problem
from oxide_components.settings.patches.translation import Piece
from tests.support.fakes.pulumi.dict_life_cycle import with_placeholders


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        (Credentials, "client_key"),
        (DesiredConfig, "text"),
        (Draft, "given"),
        (Failure, "error"),
        (Lookup, "token"),
        (NodeView, "config"),
        (OlderRecord, "packed_config"),
        (Piece, "text"),
        (Problem, "evidence"),
        (Received, "secrets"),
        (Rejection, "text"),
        (ReleaseObject, "live"),
        (ReleaseObject, "manifest"),
        (Request, "config"),
        (Run, "_instances"),
        (StackSecrets, "encrypted"),
        (WantedNode, "config"),
    ],
)
def test_a_field_with_secrets_is_not_in_the_repr(kind, name):
    values = with_placeholders(kind, {name: "planted"})

    assert "planted" not in repr(kind(**values))
