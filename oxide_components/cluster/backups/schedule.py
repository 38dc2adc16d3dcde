"""Calculate when a scheduled backup was last due."""

from datetime import UTC, datetime, time, timedelta
from typing import Final

_RANGES: Final = (range(60), range(24), range(1, 32), range(1, 13), range(7))
_LONGEST_GAP: Final = 8 * 366
"""Days between two runs of a schedule for 29 February."""


def last_due(schedule: str, before: datetime) -> datetime | None:
    """Return the last run up to `before` of a UTC schedule that `cron_schedule` has normalized."""
    fields = schedule.split()
    minutes, hours, days, months, weekdays = map(_values, fields, _RANGES, strict=True)
    # If both the day and the weekday are restricted, cron runs on either.
    matches = all if "*" in (fields[2], fields[4]) else any
    times = sorted((time(hour, minute) for hour in hours for minute in minutes), reverse=True)
    for day in (before.date() - timedelta(days=back) for back in range(_LONGEST_GAP)):
        if day.month in months and matches((day.day in days, day.isoweekday() % 7 in weekdays)):
            runs = (datetime.combine(day, time_of_day, UTC) for time_of_day in times)
            if latest := next((run for run in runs if run <= before), None):
                return latest
    return None


def _values(field: str, allowed: range) -> set[int]:
    values: set[int] = set()
    for part in field.split(","):
        span, _, step = part.partition("/")
        first, _, last = span.replace("*", f"{allowed[0]}-{allowed[-1]}").partition("-")
        end = int(last or (allowed[-1] if step else first))
        values.update(range(int(first), end + 1, int(step or 1)))
    return values
