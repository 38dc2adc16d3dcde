"""Records steps."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from lab.tools.progress import duration
from tests.acceptance.report import Report


@contextmanager
def recorded_step(report: Report, title: str) -> Iterator[None]:
    """Print a step's title, duration and error, if any, and add the step to the report."""
    print(f"{title} ... ", end="", flush=True)
    begin, problem = time.monotonic(), ""
    try:
        yield
    except BaseException as error:
        problem = f", failed: {str(error) or 'interrupted'}"
        raise
    finally:
        took = duration(time.monotonic() - begin)
        report.steps.append((title, took, "failed" if problem else "done"))
        print(f"{took}{problem}", flush=True)
