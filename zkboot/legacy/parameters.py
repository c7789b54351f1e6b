"""The former names of the parameters of kept functions and classes. `legacy.arguments` lets callers go on using them."""

# Each line has the present module, the present function or class, and its renamed parameters as FORMER=PRESENT.
TABLE = """\
"""
_ENTRIES = [(f"zkboot.{module}", name, pairs) for module, name, *pairs in map(str.split, TABLE.splitlines())]


def former_parameter_names(target: object) -> dict[str, str]:
    """Return the former name of each renamed parameter of a function or class, by its present name."""
    path = getattr(target, "__module__", ""), getattr(target, "__qualname__", "")
    pairs = [pair.split("=") for module, name, pairs in _ENTRIES if (module, name) == path for pair in pairs]
    return {present: former for former, present in pairs}
