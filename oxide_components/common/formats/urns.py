"""The parts of a Pulumi URN: `urn:pulumi:STACK::PROJECT::PARENT_TYPE$TYPE::NAME`."""


def stack_of(urn: str) -> str:
    return urn.partition("::")[0].removeprefix("urn:pulumi:")


def project_of(urn: str) -> str:
    return urn.partition("::")[2].partition("::")[0]


def type_of(urn: str) -> str:
    return urn.split("::")[2].rpartition("$")[2]


def name_of(urn: str) -> str:
    return urn.split("::", 3)[-1]


def is_in_oxide(urn: str) -> bool:
    """Return whether a resource, or one of its parents, has one of Oxide's types."""
    return "oxide:index:" in urn
