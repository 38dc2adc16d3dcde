"""
Converts raw config values to the types of their settings.

`shaped` converts a value to the expected list, mapping or scalar, and `single` parses a scalar.
"""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final, Literal, get_args, get_origin

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.spellings import (
    SWITCHES,
    chosen,
    tidy,
    visible,
    without_spaces_around,
)
from oxide_components.common.formats.user_files import whole_path
from oxide_components.settings.schema.declaration import (
    ANY_TEXT,
    ANY_TYPE,
    NEVER_SHOWN,
    NUMBER,
    PATH,
    UNSPLIT,
    Setting,
)

_SEPARATOR: Final = r"[\s,;]+"

_WHOLE_NUMBER: Final = r"([+-]?[0-9]+(?:_[0-9]+)*)(\.(?!000$)0*)?"
"""Matches an integer. `1.000` is rejected, because in many locales it means one thousand."""

_DATE: Final = r"(\d{4}-\d\d-\d\d) \d\d:\d\d:\d\d(?:\.\d+)? [+-]\d{4} \S+"
"""Matches the string into which Pulumi converts an unquoted date or time in a stack file."""


@dataclass
class ParseError(Exception):
    """A value cannot be parsed. `Reader` adds the setting's path and the value to the message."""

    reason: str
    fix: str
    right: str | None = None
    """The corrected value, if there is an obvious one."""


def structure(given: Any) -> Any:
    """
    Parse a string as JSON or YAML, or return it unchanged if it is neither.

    Raises ParseError if the value is too large, too deeply nested or not valid as JSON.
    """
    with suppress(RecursionError):
        value = _parsed(given) if isinstance(given, str) else given
        if not _is_deeper(value, go_yaml.MAX_DEPTH):
            try:
                # Python's JSON parser also accepts NaN and lone surrogates.
                text = json.dumps(value, ensure_ascii=False, allow_nan=False, default=repr).encode()
            except ValueError:
                raise ParseError(
                    "contains NaN, infinity or invalid Unicode", "correct it"
                ) from None
            if len(text) > go_yaml.MAX_SIZE:
                raise ParseError(f"is larger than {go_yaml.MAX_SIZE_TEXT}", "make it smaller")
            return value
    raise ParseError(f"is nested more than {go_yaml.MAX_DEPTH} levels deep", "make it smaller")


def _parsed(text: str) -> Any:
    with suppress(ValueError):
        return json.loads(text)
    try:
        # Round-trip through JSON to reject YAML sets.
        return json.loads(json.dumps(go_yaml.load(text)))
    except go_yaml.LimitError as error:
        raise ParseError(str(error), "make it smaller") from None
    except go_yaml.YAMLError, ValueError, TypeError, AttributeError:
        return text


def _is_deeper(value: Any, levels: int) -> bool:
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return levels == 0 or any(_is_deeper(child, levels - 1) for child in inner)


def shaped(value: Any, setting: Setting) -> Any:
    """Coerce a value to the list, mapping or scalar that its setting expects, where possible."""
    if setting.kind == "array":
        return _as_list(value, setting.entry)
    if setting.kind == "object" and not setting.members:
        return _as_mapping(value, setting.entry)
    if isinstance(value, list) and len(value) == 1 and ANY_TYPE not in setting.notes:
        value = value[0]
    if setting.members and isinstance(value, str):
        value = structure(value)
    if isinstance(value, str) and hasattr(setting.type, "typed"):
        value = setting.type.typed(value)
    return value


def _as_list(value: Any, entry: Setting) -> Any:
    if isinstance(value, str):
        value = _split(value, entry)
    if not entry.members or isinstance(value, list):
        return value
    if not isinstance(value, dict):
        return [value]
    # The user wrote a mapping instead of a list. It is either one list item, or several items keyed
    # by their names.
    keys = {setting.key for setting in entry.members}
    by_name = "name" in keys and not keys & value.keys()
    if by_name and all(isinstance(inner, dict) for inner in value.values()):
        return [{"name": name, **inner} for name, inner in value.items()]
    return [value] if value else []


def _split(text: str, entry: Setting) -> Any:
    """Parse a string as a list: JSON, YAML, or items separated by commas or whitespace."""
    if ANY_TYPE in entry.notes:
        # The items are machine config patches. Never split one at its commas or whitespace.
        return value if isinstance(value := structure(text), list) else [text]
    if UNSPLIT in entry.notes:
        is_list = text.startswith("[") and isinstance(structure(text), list)
        return structure(text) if is_list else text
    has_no_text_form = entry.members and not hasattr(entry.type, "typed")
    if has_no_text_form or re.match(r"\s*(\[|\{|- )", text):
        return structure(text)
    without_comments = re.sub(r"(?m)(^|\s)#.*$", "", without_spaces_around("/", tidy(text)))
    return [word for word in re.split(_SEPARATOR, without_comments) if word]


def _as_mapping(value: Any, entry: Setting) -> Any:
    if isinstance(value, str):
        value = structure(value)
    if entry.type is not Any and isinstance(value, str | list):
        # Accept kubectl's syntax: a=b,c=d.
        pairs = value if isinstance(value, list) else re.split(_SEPARATOR, value)
        if all(isinstance(pair, str) and "=" in pair for pair in pairs):
            return _from_pairs(pairs, entry)
    return value


def _from_pairs(pairs: list[str], entry: Setting) -> dict[str, Any]:
    """Convert `key=value` strings. If the mapping's values are lists, a key may be repeated."""
    lists: dict[str, list[str]] = {}
    for pair in pairs:
        key, _, value = pair.partition("=")
        lists.setdefault(key, []).append(value)
    return lists if entry.kind == "array" else {key: values[-1] for key, values in lists.items()}


def unquoted_date(value: Any, setting: Setting) -> ParseError | None:
    """Return an error if Pulumi has converted the value of a string setting to a timestamp."""
    takes_text = setting.type is str and not {NUMBER, ANY_TYPE} & {*setting.notes}
    return date_error(value) if takes_text else None


def date_error(value: Any) -> ParseError | None:
    """Return an error if a value is a timestamp that Pulumi made from an unquoted date."""
    if not (isinstance(value, str) and (match := re.fullmatch(_DATE, value))):
        return None
    reason = "is an unquoted date or time that Pulumi has converted to a timestamp"
    # A time has several spellings, and the timestamp does not show which one was typed.
    is_day = value == f"{match[1]} 00:00:00 +0000 UTC"
    return ParseError(reason, "put it in quotes", match[1] if is_day else None)


def single(value: Any, setting: Setting, *, is_secret: bool) -> Any:
    """
    Parse a scalar into its setting's type, or raise ParseError.

    If `is_secret` is true, the error does not suggest a corrected value.
    """
    text = value if ANY_TYPE in setting.notes else _text(value, setting)
    if not (form := setting.form):
        return _typed(text, setting)
    if (formed := form.convert(text)) is not None:
        return _typed(formed, setting)
    right = form.suggest(text) if form.suggest and not is_secret else None
    raise ParseError(form.reason, f"write {right}" if right else form.fix, right)


def _text(value: Any, setting: Setting) -> str:
    """
    Convert a scalar to the string that the user most likely typed.

    Depending on the setting, whitespace, invisible characters and quotes around it are removed.
    """
    notes = setting.notes
    has_form = setting.type is not str or setting.form is not None
    if isinstance(value, dict | list) or value is None:
        raise ParseError("is not a single value", "use one value")
    is_switch = isinstance(value, bool) and not has_form and ANY_TEXT not in notes
    if is_switch or (NEVER_SHOWN in notes and not isinstance(value, str)):
        raise ParseError("is not a string", "put it in quotes")
    is_rounded = isinstance(value, float) or (isinstance(value, int) and value >= 2**64)
    if is_rounded and setting.type is str and NUMBER not in notes:
        reason = "is read as a number and not as a string, so it may have lost its last digits"
        raise ParseError(reason, "put it in quotes")
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    text = value if isinstance(value, str) else json.dumps(value)
    if ANY_TEXT in notes:
        return text
    if PATH in notes:
        return whole_path(text)
    return tidy(text) if has_form else visible(text)


def _typed(text: str, setting: Setting) -> Any:
    if setting.type is bool:
        if text.lower() not in SWITCHES:
            raise ParseError("is neither true nor false", "write true or false")
        return SWITCHES[text.lower()]
    if setting.type is int:
        return _integer(text, setting)
    if get_origin(setting.type) is Literal:
        if not (choice := chosen(text, get_args(setting.type))):
            raise ParseError("is not a supported value", setting.choices)
        return choice
    if setting.type is IPv4Network:
        return _ipv4_range(text, f"write one like {setting.default}")
    if setting.type is IPv4Address:
        with suppress(ValueError):
            return IPv4Address(text)
        raise ParseError("is not an IPv4 address", "write one like 10.0.2.2")
    return text


def _integer(text: str, setting: Setting) -> int:
    least, most = setting.bounds
    if not (match := re.fullmatch(_WHOLE_NUMBER, text)):
        raise ParseError("is not a whole number", setting.choices)
    # Compare as floats: `int` rejects strings with thousands of digits.
    if float(match[1]) < least:
        raise ParseError(f"is less than {least}", setting.choices)
    if float(match[1]) > most:
        raise ParseError(f"is more than {most}", setting.choices)
    return int(match[1])


def _ipv4_range(text: str, fix: str) -> IPv4Network:
    text = without_spaces_around("/", text)
    try:
        loose = IPv4Network(text, strict=False)
    except ValueError:
        reason = "is IPv6, but cluster CIDRs must be IPv4" if ":" in text else "is not an IPv4 CIDR"
        raise ParseError(reason, fix) from None
    if "/" not in text:
        raise ParseError("has no prefix length", fix)
    if str(loose.network_address) != text.partition("/")[0]:
        raise ParseError("has host bits set", f"write {loose}", str(loose))
    return loose
