"""Keeps schemathesis from locking itself out, with names that it learns from responses."""

import re

import schemathesis

# Its own operator, whose binding has that name too, and the nodes that it talks to.
VITAL = re.compile(r"anna|(?<=control/)[123]$")


def divert(value: object) -> object:
    """Returns the value with a name that nobody has in place of each vital one."""
    if isinstance(value, str):
        return VITAL.sub("9", value)
    if isinstance(value, list):
        return [divert(item) for item in value]
    if isinstance(value, dict):
        return {key: divert(item) for key, item in value.items()}
    return value


def before_call(_context: object, case: schemathesis.Case, _kwargs: object) -> None:
    if case.method.upper() == "GET":
        return
    for part in ("path_parameters", "query", "body"):
        value = getattr(case, part)
        if (diverted := divert(value)) != value:
            setattr(case, part, diverted)


schemathesis.hook(before_call)
