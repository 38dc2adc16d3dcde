"""Which parts of Talos' error messages about a machine config are shown."""

import asyncio

import pulumi
import pytest

from oxide_components.engine.component import with_explanation
from oxide_components.messages.redaction import without_values

UNKNOWN = """1 error occurred:
\t* unknown keys found during decoding:
machine:
    registries:
        config:
            ghcr.io:
                auth:
                    pasword: planted-value
    files:
        - content: planted-value
          pth: /planted-value
"""


def test_unknown_keys_are_named_without_their_values() -> None:
    assert without_values(UNKNOWN) == (
        "1 error occurred: * unknown keys found: machine.files.content, machine.files.pth, "
        "machine.registries.config.ghcr.io.auth.pasword"
    )


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("refused\ndiff: planted-value", "refused"),
        ("unknown keys found during decoding:\na: b: planted-value", "unknown keys found"),
        ("unknown keys found during decoding:\nplanted-value", "unknown keys found"),
        (
            "line 3: cannot unmarshal !!str `planted...` into bool",
            "line 3: cannot unmarshal !!str [secret] into bool",
        ),
        ("2 errors occurred:\n\t* one\n\t* two\n", "2 errors occurred: * one * two"),
    ],
)
def test_possible_config_values_are_removed_from_talos_errors(text: str, shown: str) -> None:
    assert without_values(text) == shown


TOKEN = "talos:machine/getConfiguration:getConfiguration"


def _explained(error: Exception) -> Exception:
    async def refused() -> str:
        raise error

    async def shown() -> Exception:
        failed: pulumi.Output[str] = pulumi.Output.from_input(refused())
        explained = with_explanation(failed, TOKEN, "Talos refuses it", "correct it")
        (result,) = await asyncio.gather(explained.future(), return_exceptions=True)
        return result

    return asyncio.run(shown())


@pytest.mark.parametrize(
    "error",
    [
        Exception("No callback server registered."),
        KeyError("in the user's apply"),
        pulumi.RunError("WorkerPool late is declared after the CiliumRelease"),
        Exception("invoke of vault:index/getSecret:getSecret failed: permission denied"),
        Exception(f"invoke of {TOKEN} failed: Invoke: no resource plugin 'talos' found"),
        Exception(f"invocation of {TOKEN} returned an error: rpc error: code = Unavailable"),
    ],
)
def test_talos_is_not_blamed_for_other_errors(error: Exception) -> None:
    assert str(_explained(error)) == str(error)


def test_a_config_generation_error_omits_config_values() -> None:
    error = _explained(Exception(f"invoke of {TOKEN} failed: {UNKNOWN}"))
    text = str(error)

    assert isinstance(error, pulumi.RunError)
    assert text.startswith("Talos refuses it: ")
    assert "1 error occurred: * unknown keys found: machine." in text
    assert text.endswith("; correct it")
    assert "planted" not in text
