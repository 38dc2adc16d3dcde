"""Strings that a YAML parser may read as another type, or as syntax."""

AMBIGUOUS_STRINGS = [
    *("1e3", "4e21", "0o17", "0x_1", "0_x1F", "0b1", "08", "017", "1_000", "+.5", ".5", "1.", "-0"),
    *("2026-1-5", "2026-01-05", "2026-1-5T3:4:5Z", "2026-12-20 00:00:00", "1:30", "1:30:00.5"),
    *("yes", "No", "on", "OFF", "y", "N", "true", "~", "null", "", ".inf", "-.INF", ".nan", "<<"),
    *("=", "-", "?", "a: b", "a #b", " a", "a ", "\u00a0", "\ufeff", "\t", "a\r\nb\n", "'", '"'),
]
"""Unquoted strings that a YAML 1.1 or 1.2 parser reads as another type."""
