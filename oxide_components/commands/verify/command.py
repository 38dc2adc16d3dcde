"""Run the checks of `oxide verify` in order, and clean up."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.cluster.hetzner.verify_objects import NAME
from oxide_components.commands.output.streams import print_json
from oxide_components.commands.state.recorded_cluster import RecordedCluster, recorded_cluster
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey import verify_leftovers
from oxide_components.commands.survey.deadlines import TimedTalosctl
from oxide_components.commands.terminal import print_report
from oxide_components.common.formats.user_files import private_keys
from oxide_components.common.process.progress import is_interrupted, log_progress, on_terminal
from oxide_components.errors import OxideError
from oxide_components.messages.redaction import without_credentials

from . import backup, billed, machines, network
from .checks import IMAGE, Check, Result, skipped
from .pods import Namespace
from .report import Report
from .servers import Servers, readiness

_WITH_PODS: Final = {Check.IMAGE, Check.LOGS, *network.CHECKS, *billed.CHECKS}


@dataclass(frozen=True, kw_only=True)
class Request:
    skip: Collection[Check] = ()
    billed: bool = False
    image: str = IMAGE
    age_key: str | None = None


def verify(pulumi: PulumiCli, request: Request, *, as_json: bool) -> int:
    """Print the report. Return 0 if no check has failed or is incomplete, otherwise 1."""
    keys = _keys(request.age_key)
    cluster = recorded_cluster(pulumi)
    report = Report(cluster.name, partial(cluster.advice, selected=pulumi.cluster))
    report.add(*_not_requested(cluster, request))
    api = KubernetesApi(cluster.outputs["kubeconfig"])
    with on_terminal():
        nodes = _nodes(api)
        verify_leftovers.remove(cluster, api)
        try:
            _run(cluster, api, nodes, request.image, keys, report)
        except OxideError:
            if not is_interrupted():
                raise
        else:
            if not is_interrupted():
                _print(report, as_json=as_json)
        finally:
            verify_leftovers.remove(cluster, api)
    if is_interrupted():
        raise KeyboardInterrupt
    return int(report.verdict != "passed")


def _print(report: Report, *, as_json: bool) -> None:
    if as_json:
        print_json(report.as_data())
    else:
        print_report(report.blocks())


def _keys(file: str | None) -> list[Any]:
    try:
        return private_keys(file) if file else []
    except ValueError as error:
        fix = "use the file that `age-keygen` created"
        raise OxideError(f"--age-key: {without_credentials(str(file))} {error}; {fix}") from None


def _not_requested(cluster: RecordedCluster, request: Request) -> Iterator[Result]:
    yield from (skipped(check, "--skip") for check in request.skip)
    if not request.billed:
        yield from (skipped(check, "needs --billed") for check in billed.CHECKS)
    elif not verify_leftovers.network_id(cluster):
        yield from (skipped(check, "needs the stack of the `Cluster`") for check in billed.CHECKS)


def _nodes(api: KubernetesApi) -> list[KubeNode]:
    try:
        nodes = api.list_nodes()
    except ApiUnavailableError as error:
        raise OxideError(
            f"the Kubernetes API does not respond: {error}; run `oxide diagnose`"
        ) from None
    if not nodes:
        raise OxideError("no node has joined the cluster; run `oxide diagnose`")
    if api.call("GET", verify_leftovers.NAMESPACE_PATH) and not verify_leftovers.in_kubernetes(api):
        raise OxideError(
            f"the namespace {NAME} exists, but Oxide has not created it. Move your objects to "
            f"another namespace, and run `kubectl delete namespace {NAME}`"
        )
    return nodes


def _run(
    cluster: RecordedCluster,
    api: KubernetesApi,
    nodes: Sequence[KubeNode],
    image: str,
    keys: Sequence[Any],
    report: Report,
) -> None:
    wanted = set(Check) - set(report.results)
    report.add(readiness(cluster, nodes))
    log_progress(None, "asking the nodes' Talos API")
    with TimedTalosctl(cluster.outputs["talosconfig"], 30 + len(nodes)) as talosctl:
        asked = [machines.Machine(talosctl, cluster, node) for node in nodes]
        results, report.nodes = machines.examine(asked, wanted)
    report.add(*results)
    if wanted.intersection(backup.CHECKS) and not is_interrupted():
        log_progress(None, "looking at the backups")
        usable = keys if Check.BACKUP_CONTENT in wanted else ()
        report.add(*backup.backup_results(cluster, api, usable))
    if wanted & _WITH_PODS:
        servers = Servers(Namespace(api, image), nodes, pull=Check.IMAGE in wanted)
        report.add(*_with_pods(cluster, servers, wanted))


def _with_pods(cluster: RecordedCluster, servers: Servers, wanted: set[Check]) -> Iterator[Result]:
    yield servers.image(cluster)
    if wanted.intersection(network.CHECKS):
        yield from network.run_checks(servers, wanted)
    if Check.LOGS in wanted:
        yield servers.logs()
    balancer = billed.Balancer(cluster, servers) if Check.LOAD_BALANCER in wanted else None
    if Check.VOLUME in wanted:
        yield billed.volume(servers)
    if balancer:
        yield balancer.result()
