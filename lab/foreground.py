"""
Runs a command in the foreground with inherited output, and delivers Ctrl-C to it exactly once.
"""

import signal
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import FrameType

INTERRUPTED = 130
"""The shell's exit code after Ctrl-C."""

KILLED = 128 + signal.SIGKILL
"""Exit code after SIGKILL."""

_FROM_KERNEL = 0x80
"""The si_code of a signal from the terminal, which the whole foreground group has received."""


def run(command: Sequence[str], *, env: Mapping[str, str], cwd: Path) -> int:
    """
    Runs the command and returns its exit code as a shell would.

    The code is 130 after an interrupt, and 128 plus the signal number after a kill.

    The terminal sends Ctrl-C to the command directly. A signal sent only to this process is
    forwarded.
    """
    signals = {signal.SIGINT, signal.SIGTERM}
    interrupted = threading.Event()

    def forward_signals() -> None:
        while True:
            info = signal.sigwaitinfo(signals)
            if child.poll() is not None:
                return
            interrupted.set()
            if info.si_code != _FROM_KERNEL:
                child.send_signal(info.si_signo)

    # Block the signals only after the child has started, because it would inherit the mask. Until
    # then a no-op handler, which the child does not inherit, catches them.
    old_handlers = {number: signal.signal(number, _ignore) for number in signals}
    try:
        child = subprocess.Popen(command, env=dict(env), cwd=cwd)
        signal.pthread_sigmask(signal.SIG_BLOCK, signals)
        waiter = threading.Thread(target=forward_signals, daemon=True)
        waiter.start()
        code = child.wait()
        signal.pthread_kill(waiter.ident or 0, signal.SIGTERM)
        waiter.join()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)
    finally:
        for number, handler in old_handlers.items():
            signal.signal(number, handler)
    if interrupted.is_set():
        return INTERRUPTED
    return code if code >= 0 else 128 - code


def _ignore(_number: int, _frame: FrameType | None) -> None:
    return None
