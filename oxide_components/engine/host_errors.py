"""
Reports a program's error if Pulumi's Python host is too new for the installed SDK.

From CLI 3.279 on, the host handles errors with a name that older SDKs lack. Every error of a
program then ends in an AttributeError with a long traceback.
"""

import re
import sys
import traceback
from types import TracebackType
from typing import Final, NoReturn

import pulumi

from .own_process import SHOWN, owns_process

_NEWER_NAME: Final = "_ErrorAlreadyReported"

_ENGINE_STOPPED: Final = re.compile(r"Resource monitor has terminated.*|(\w+: )*context canceled")
"""
The errors of open requests after the engine has failed and reported its own. The second ends a
request that was waiting for a default provider.
"""


def report_host_errors() -> None:
    if not owns_process():
        return
    previous = sys.excepthook

    def hook(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
        if isinstance(error, AttributeError) and error.name == _NEWER_NAME and error.__context__:
            _exit_with(error.__context__)
        previous(kind, error, trace)

    sys.excepthook = hook


def _exit_with(error: BaseException) -> NoReturn:
    if isinstance(error, SystemExit):
        raise error
    if not _ENGINE_STOPPED.fullmatch(str(error)):
        pulumi.log.error(_text_of(error))
    sys.exit(SHOWN)


def _text_of(error: BaseException) -> str:
    if isinstance(error, pulumi.RunError):
        return str(error)
    trace = "".join(traceback.format_exception(error))
    return f"Program failed with an unhandled exception:\n{trace}"
