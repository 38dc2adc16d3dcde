"""Parses cron schedules and normalizes them for Kubernetes CronJobs."""

import re
from typing import Final

_SHORT: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]
_DAYS = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]

_SUNDAY: Final = 7
_BOUNDS: Final = ((0, 59), (0, 23), (1, 31), (1, 12), (0, _SUNDAY))
"""The bounds of the five fields: minute, hour, day, month and weekday. Both 0 and 7 are Sunday."""

_PART: Final = re.compile(r"(?:\*|([0-9]{1,2})(?:-([0-9]{1,2}))?)(?:/([1-9][0-9]?))?")


def cron_schedule(text: str) -> str | None:
    """Normalize a cron schedule to five numeric fields, or return None if it is invalid."""
    fields = _SHORT.get(text.lower(), text.lower()).replace("?", "*").split()
    if len(fields) != len(_BOUNDS):
        return None
    for index, names in ((3, _MONTHS), (4, _DAYS)):
        for number, name in enumerate(names, start=4 - index):
            fields[index] = re.sub(rf"\b{name}[a-z]*", str(number), fields[index])
    read = [
        [_part(part, *bounds) for part in field.split(",")]
        for field, bounds in zip(fields, _BOUNDS, strict=True)
    ]
    return " ".join(map(",".join, read)) if all(map(all, read)) else None


def _part(text: str, least: int, greatest: int) -> str:
    """Normalize one number, range or step of a cron field, or return "" if it is invalid."""
    match = _PART.fullmatch(text)
    if match is None:
        return ""
    first = int(match[1] or least)
    last = int(match[2] or first)
    if greatest == _SUNDAY and match[2] == "0" and first:
        last = _SUNDAY
    if not least <= first <= last <= greatest:
        return ""
    if last == greatest == _SUNDAY:
        # Kubernetes accepts only 0 for Sunday.
        return ",".join(str(day % _SUNDAY) for day in range(first, last + 1, int(match[3] or 1)))
    return text
