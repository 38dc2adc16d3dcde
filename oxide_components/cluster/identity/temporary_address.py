"""
Keeps an IP address with temporary access out of the cluster's own firewalls, where it would stay
after `oxide firewall close`.
"""

from collections.abc import Sequence

import pulumi

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.hetzner.ownership import stack_label, stack_label_in
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.common.facts.firewall_rules import CURRENT, FOR_CURRENT
from oxide_components.common.mocked import is_offline
from oxide_components.engine.wording import worded
from oxide_components.errors import Form, OxideError

from .admin_address import own_address
from .props import IdentityProps


def temporary_cidrs(account: Account, stack: str, cluster: str) -> list[str]:
    """Return the CIDRs with temporary access. Empty if Hetzner cannot be asked."""
    try:
        return TemporaryFirewalls(api.lookup_client(account), stack, [cluster]).cidrs()
    except OxideError:
        return []


def detection_refusal(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Return an error if a temporary address would become the default of `adminCidrs`."""
    if not news.detect_admin_cidrs or (olds and olds.admin_cidrs):
        return None
    cidrs = temporary_cidrs(news.run.account, stack_label_in(news.urn), news.cluster_name)
    try:
        is_temporary = bool(cidrs) and f"{own_address()}/32" in cidrs
    except OxideError:
        # The detection reports a failed lookup.
        return None
    return _refusal("is not set") if is_temporary else None


def lasting_cidr(account: Account, cluster: str, own: str, fixed: Sequence[str], form: Form) -> str:
    """Return the value of `current`: `own`, or the previous value or "" if `own` is temporary."""
    account = account.with_environment()
    if is_offline() or not (account.token and account.is_known):
        return own
    if own not in _unexpired_cidrs(account, cluster):
        return own
    previous = _previous_cidr(Project(cluster, api.client(account)))
    if not previous and all(":" in cidr for cidr in fixed):
        raise OxideError(_refusal(f"has no IPv4 address besides {CURRENT}"))
    text = (
        f"adminCidrs: {CURRENT} is not updated, because {own} has temporary access. To update "
        "it, first run `oxide firewall close`"
    )
    pulumi.log.info(worded(text, form=form))
    return previous


def _unexpired_cidrs(account: Account, cluster: str) -> list[str]:
    is_preview = pulumi.runtime.is_dry_run()
    client = api.lookup_client(account) if is_preview else api.client(account)
    try:
        return TemporaryFirewalls(client, stack_label(), [cluster]).unexpired_cidrs()
    except OxideError:
        if not is_preview:
            raise
        return []


def _previous_cidr(project: Project) -> str:
    rules = (*firewall.rules for _, firewall in project.own("firewall"))
    current = (rule for rule in rules if str(rule.description).endswith(FOR_CURRENT))
    return next((*rule.source_ips for rule in current), "")


def _refusal(reason: str) -> str:
    return (
        f"oxide:adminCidrs: {reason}, and this machine has only temporary access, so no IP address "
        "could reach the cluster afterwards. Add your own IP address to adminCidrs. To allow this "
        "machine permanently instead, first run `oxide firewall close`"
    )
