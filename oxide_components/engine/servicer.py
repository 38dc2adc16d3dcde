"""Implements Pulumi's gRPC provider protocol by calling the resources' lifecycle handlers."""

# ruff: noqa: ARG002, N802  names and parameters are the protocol's

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

import grpc
from google.protobuf import any_pb2, empty_pb2, struct_pb2
from pulumi import RunError
from pulumi.provider import Provider
from pulumi.provider.server import ProviderServicer
from pulumi.runtime import proto, rpc
from pulumi.runtime.proto import provider_pb2, status_pb2

from oxide_components.common.formats.urns import type_of
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.common.private_names import require
from oxide_components.common.process.progress import (
    end_progress,
    interrupt,
    is_interrupted,
    log_warning,
    word_with,
    working_on,
)
from oxide_components.errors import Form, OxideError

from .history import HistoryProps, record_history
from .life_cycle import INTERRUPTED, LifeCycle, LifeCycles, UnfinishedError
from .oxide_version import RECORDED, downgrade_problem, installed_version
from .properties import Properties, dump, load
from .refused_destroy import explain_protection
from .resource import FOR_RESOURCES, FORM, PROTECTED, configured_account
from .run import Run
from .shared_credentials import CREDENTIALS, NOT_RECORDED, SharedCredentials, expired
from .wording import worded

THREADS: Final = 64
"""
The maximum number of concurrent calls to lifecycle handlers. Each call runs in a thread, because it
can block for minutes.
"""


class ComponentInputs(dict[str, Any]):
    """
    The inputs of a component that a program in another language declares. An input that is secret
    or has dependencies is an Output.
    """

    plain: dict[str, Any]
    """
    The component's inputs as plain values, without Outputs. They are for code that needs a value
    before the component is created, and so cannot wait for an Output.
    """
    secret_keys: frozenset[str]
    """Keys of inputs that hold secrets."""


def _in_thread(method: Callable[[Servicer, LifeCycle[Any], Any], Any]) -> Any:
    """
    Decorate a gRPC method so that it runs in a thread, and receives the lifecycle handler for the
    resource type in the request.

    An exception is reported to the user without a traceback. For an UnfinishedError, the engine
    also saves the error's properties in the state.
    """

    def with_outcome(self: Servicer, life_cycle: LifeCycle[Any], request: Any) -> Any:
        outcome = "failed"
        urn = getattr(request, "urn", "")
        try:
            with working_on(urn):
                response = method(self, life_cycle, request)
            outcome = "done"
            return response
        finally:
            end_progress(urn, outcome)

    async def answer(self: Servicer, request: Any, context: Any) -> Any:
        loop = asyncio.get_running_loop()
        try:
            life_cycle = self._life_cycle(request)
            return await loop.run_in_executor(
                self._threads, with_outcome, self, life_cycle, request
            )
        except UnfinishedError as error:
            text = self._message(error)
            details = await asyncio.to_thread(_unfinished, life_cycle, request, error, text)
            await context.abort(grpc.StatusCode.UNKNOWN, text, details)
        except Exception as error:
            urn = getattr(request, "urn", None)
            await context.abort(grpc.StatusCode.UNKNOWN, self._message(error, urn))

    return answer


class Servicer(ProviderServicer):
    """
    The gRPC service that translates between Pulumi's provider protocol and the lifecycle handlers.

    A custom resource receives its secret inputs as plain values. The engine then marks an output as
    secret if the input with the same name is secret. A component receives its secret inputs as
    secret Outputs.
    """

    def __init__(
        self,
        life_cycles: Callable[[], LifeCycles],
        components: Provider,
        engine: str,
        update_warnings: Callable[[str, Properties, Properties], Iterable[str]] = lambda *_: (),
        check_deletion: Callable[[Properties], None] = lambda _: None,
        check_destroy: Callable[[str, Run], None] = lambda *_: None,
    ) -> None:
        """
        Set up the service. `life_cycles` returns the handlers, and may be slow on its first call.
        `engine` is the engine's host and port. `update_warnings` returns the warnings for a
        resource's type, old inputs and new inputs. `check_deletion` raises to stop a deletion.
        `check_destroy` gets the provider's URN, and raises to stop a destroy before its first step.
        """
        super().__init__(components, [engine], engine)
        self._life_cycles = life_cycles
        self._update_warnings = update_warnings
        self._check_deletion = check_deletion
        self._check_destroy = check_destroy
        self._version = installed_version(components.version or "")
        self._run = Run()
        self._worded = partial(worded, form="stack")
        self._credentials = SharedCredentials()
        self._threads = ThreadPoolExecutor(THREADS, "life-cycle")

    async def CheckConfig(self, request: Any, context: Any) -> Any:
        if problem := downgrade_problem(request.olds.fields[RECORDED].string_value, self._version):
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, problem)
        request.news[RECORDED] = self._version
        return proto.CheckResponse(inputs=request.news)

    async def DiffConfig(self, request: Any, context: Any) -> Any:
        # An empty response lets the engine compare the configurations itself.
        return proto.DiffResponse()

    async def Configure(self, request: Any, context: Any) -> Any:
        values, _ = rpc.deserialize_properties_unwrap_secrets(request.args)
        # Check for a downgrade here too: a refresh and a destroy skip `CheckConfig`, and configure
        # the provider from the state.
        if problem := downgrade_problem(values.get(RECORDED) or "", self._version):
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, problem)
        form: Form = values.get(FORM) or "stack"
        self._run = Run(
            account=configured_account(values), is_protected=bool(values.get(PROTECTED)), form=form
        )
        self._worded = partial(worded, form=form)
        word_with(self._worded)
        if self._run.is_protected:
            explain_protection(form)
        # Load the handlers now. The engine starts other plugins while it waits for this response.
        self._life_cycles()
        try:
            await asyncio.to_thread(self._check_destroy, request.urn, self._run)
        except Exception as error:
            # Pulumi puts two URNs before the message.
            message = f"\n{self._message(error, request.urn)}"
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, message)
        return proto.ConfigureResponse(
            acceptSecrets=not values.get(FOR_RESOURCES), supportsPreview=True
        )

    async def Construct(self, request: Any, context: Any) -> Any:
        try:
            # The SDK has no public hook for a component's inputs or for its errors.
            require("pulumi", ProviderServicer, "_construct", "_construct_inputs")
            return await self._construct(request, context)
        except Exception as error:
            await context.abort(grpc.StatusCode.UNKNOWN, self._message(error))

    @_in_thread
    def Check[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        self._run.is_update = True
        # A new resource has no old inputs.
        olds = self._loaded(life_cycle, request, request.olds) if request.olds.fields else None
        try:
            given = self._loaded(life_cycle, request, request.news)
        except TypeError:
            # With `--continue-on-error`, older versions of Pulumi check a resource before they skip
            # it, and omit its unknown inputs.
            raise OxideError(
                "an input has no value. If another resource has failed, fix that error and run "
                "`pulumi up` again"
            ) from None
        if isinstance(olds, HistoryProps):
            record_history(olds)
        news = life_cycle.with_defaults(olds, given)
        if life_cycle.shares_credentials:
            self._credentials.keep(news)
        if reasons := [*life_cycle.check(olds, news)]:
            # Raise instead of returning check failures, to which Pulumi appends a stack trace.
            raise OxideError("\n".join(reasons))
        if olds:
            for warning in self._update_warnings(type_of(request.urn), olds, news):
                log_warning(request.urn, warning)
        return proto.CheckResponse(inputs=_recorded(life_cycle, news))

    @_in_thread
    def Diff[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        has_changed = life_cycle.diff(*self._both(life_cycle, request))
        changes = proto.DiffResponse.DIFF_SOME if has_changed else proto.DiffResponse.DIFF_NONE
        # An empty detailed diff hides Pulumi's list of changed properties.
        return proto.DiffResponse(changes=changes, hasDetailedDiff=life_cycle.logs_own_diff)

    @_in_thread
    def Create[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        if request.preview:
            return proto.CreateResponse(properties=request.properties)
        news = self._loaded(life_cycle, request, request.properties)
        created = life_cycle.create(self._credentials.restored(news))
        return proto.CreateResponse(id=created.id, properties=_recorded(life_cycle, created))

    @_in_thread
    def Update[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        change = life_cycle.previewed if request.preview else life_cycle.update
        changed = change(*self._both(life_cycle, request))
        return proto.UpdateResponse(properties=_recorded(life_cycle, changed))

    @_in_thread
    def Delete[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        # Let the recorded inputs override the outputs. Every run saves the inputs, so only the
        # inputs contain renewed credentials.
        props = self._loaded(life_cycle, request, request.properties, request.old_inputs)
        self._check_deletion(props)
        life_cycle.delete(props)
        return empty_pb2.Empty()

    @_in_thread
    def Read[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        # `request.properties` is empty only during an import. Use the inputs in that case.
        outputs = request.properties or request.inputs
        # Let the recorded inputs override the outputs. Every run saves the inputs, so they are
        # newer.
        known = self._loaded(life_cycle, request, outputs, request.inputs)
        self._credentials.find(known)
        if not life_cycle.reads_inputs:
            recorded = self._loaded(life_cycle, request, outputs, _credentials_in(request.inputs))
            known = recorded.with_access_of(known)
        lacking = CREDENTIALS if life_cycle.shares_credentials else expired(known)
        refreshed = life_cycle.read(self._credentials.with_credentials(known, lacking))
        return proto.ReadResponse(id=request.id, properties=_recorded(life_cycle, refreshed))

    @_in_thread
    def Invoke[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> Any:
        arguments = rpc.deserialize_properties(request.args)
        result = life_cycle.call(load(life_cycle.kind, {**arguments, "run": self._run}))
        # `return` is a Python keyword, so it cannot be passed by name.
        fields: dict[str, Any] = {"return": result}
        return proto.InvokeResponse(**fields)

    async def Cancel(self, request: Any, context: Any) -> Any:
        interrupt()
        return empty_pb2.Empty()

    @staticmethod
    async def _construct_inputs(inputs: Any, input_dependencies: Any) -> ComponentInputs:
        given = ComponentInputs(
            await ProviderServicer._construct_inputs(inputs, input_dependencies)
        )
        raw = rpc.deserialize_properties(inputs, keep_unknowns=True)
        # The SDK marks a whole input as secret if any value inside it is secret.
        given.plain = {key: rpc.unwrap_rpc_secret(value) for key, value in raw.items()}
        given.secret_keys = frozenset(key for key, value in raw.items() if rpc.is_rpc_secret(value))
        return given

    def _message(self, error: Exception, urn: str | None = None) -> str:
        if isinstance(error, OxideError | RunError):
            return self._worded(str(error), urn)
        return f"{type(error).__name__}: {error}"

    def _life_cycle(self, request: Any) -> LifeCycle[Any]:
        kind = getattr(request, "tok", "") or type_of(request.urn)
        if (life_cycle := self._life_cycles().get(kind)) is None:
            raise OxideError(f"{kind} is not a resource type of this version of the plugin")
        return life_cycle

    def _both[P: Properties](self, life_cycle: LifeCycle[P], request: Any) -> tuple[P, P]:
        """Return the old and the new properties of a request."""
        news = self._credentials.restored(self._loaded(life_cycle, request, request.news))
        renewed = _credentials_in(request.old_inputs)
        olds = self._loaded(life_cycle, request, request.olds, renewed)
        return olds.with_access_of(news), news

    def _loaded[P: Properties](self, life_cycle: LifeCycle[P], request: Any, *recorded: Any) -> P:
        """
        Merge the protobuf property maps in `recorded`, and convert the result to the resource's
        `Properties` class. Later maps override earlier ones.
        """
        values: dict[str, Any] = {}
        for struct in recorded:
            values |= rpc.deserialize_properties(struct, keep_unknowns=True)
        props: P = load(life_cycle.kind, {**values, "urn": request.urn, "run": self._run})
        return props


def _credentials_in(inputs: Any) -> Any:
    """
    Return only the kubeconfig and talosconfig from a resource's inputs. These two inputs can be
    newer than the outputs of the same name.
    """
    given = {name: value for name, value in inputs.fields.items() if name in CREDENTIALS}
    present = {name: value for name, value in given.items() if value.string_value}
    return struct_pb2.Struct(fields=present)


def _recorded(life_cycle: LifeCycle[Any], properties: Properties) -> Any:
    """
    Serialize properties for the engine. Call it only in a worker thread, because it starts its own
    event loop.
    """
    left_out = NOT_RECORDED if life_cycle.shares_credentials else ()
    values = {name: value for name, value in dump(properties).items() if name not in left_out}
    for name in filter(values.get, life_cycle.secret_outputs):
        values[name] = {**SECRET_SIGNATURE, "value": values[name]}
    return asyncio.run(rpc.serialize_properties(values, {}))


def _unfinished(life_cycle: LifeCycle[Any], request: Any, error: UnfinishedError, text: str) -> Any:
    """Return the gRPC error details that make the engine save a resource whose change failed."""
    id_ = getattr(request, "id", "") or error.recorded.id
    recorded = _recorded(life_cycle, error.recorded)
    if is_interrupted():
        recorded[INTERRUPTED] = True
    detail = any_pb2.Any()
    detail.Pack(provider_pb2.ErrorResourceInitFailed(id=id_, properties=recorded, reasons=[text]))
    unknown = grpc.StatusCode.UNKNOWN.value[0]
    status = status_pb2.Status(code=unknown, message=text, details=[detail])
    return (("grpc-status-details-bin", status.SerializeToString()),)
