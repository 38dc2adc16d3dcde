"""Writes config paths and `pulumi config` commands that users can paste into a shell."""

import re
import shlex

_KEY = re.compile(r"[a-z_][a-z0-9_-]*", re.IGNORECASE)


def inside(path: str, key: str) -> str:
    """Append a key to a config path, quoted as `pulumi config --path` requires."""
    if not _KEY.fullmatch(key):
        # Pulumi's path syntax escapes only double quotes.
        escaped = key.replace('"', r"\"")
        return f'{path}["{escaped}"]'
    return f"{path}.{key}" if path else key


def is_within(path: str, outer: str) -> bool:
    """Return whether a path is `outer`, or leads to a part of its value."""
    # Some messages do not quote a key that has a dot.
    path, outer = (re.sub(r'\["(.*?)"\]', r".\1", text).lstrip(".") for text in (path, outer))
    return path == outer or path.startswith((f"{outer}.", f"{outer}[", f"{outer} "))


def set_command(
    path: str, value: str | None = None, *, secret: bool = False, file: str | None = None
) -> str:
    """
    Return the `pulumi config set` command for a setting, in backticks.

    Without a `value`, the command reads it from `file` or prompts for it.
    """
    words = ["--secret"] * secret + _as_words(path)
    if value is not None:
        words += ["--"] * (value.startswith("-") and "--" not in words) + [_shell_word(value)]
    if file is not None:
        words += ["<", shlex.quote(file)]
    return f"`pulumi config set {' '.join(words)}`"


def _shell_word(value: str) -> str:
    """Quote a value for a command on one line, with the escapes of bash and zsh if it needs any."""
    if value.isprintable():
        return shlex.quote(value)
    return f"$'{''.join(map(_shell_escape, value))}'"


def _shell_escape(character: str) -> str:
    if character == "\n":
        return r"\n"
    if character.isprintable() and character not in "\\'`!":
        return character
    return "".join(rf"\x{byte:02x}" for byte in character.encode(errors="replace"))


def remove_command(path: str, *, whole: bool = False) -> str:
    """
    Return the `pulumi config rm` command for a setting, in backticks.

    Set `whole` if `path` is one top-level key whose name contains dots or brackets. The command
    then has no `--path` flag.
    """
    return f"`pulumi config rm {' '.join(_as_words(path, whole=whole))}`"


def _as_words(path: str, *, whole: bool = False) -> list[str]:
    """
    Return the shell-quoted arguments that name a setting in a `pulumi config` command, including
    `--path` if it is needed. `path` may be arbitrary user input.
    """
    word = shlex.quote(path)
    end_of_options = ["--"] * path.startswith("-")
    # Without --path, Pulumi treats dots and brackets as part of the key.
    if whole or not re.search(r"[.\[]", path):
        return [*end_of_options, word]
    return ["--path", *end_of_options, f"'{word}'" if word == path else word]
