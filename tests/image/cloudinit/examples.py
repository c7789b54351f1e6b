"""Example settings for user data: few settings, all settings, and texts that wrong quoting would change."""

from typing import Any

from zkboot.settings.keys import KEYS, SECTIONS

SMALL: dict[str, Any] = {"cluster": "orders", "aws": {"bucket": "my-zookeeper"}}
ODD = (
    'a "quoted" word',
    "it's",
    "two\nlines\r\n\ttab",
    "100 % of %{ if true } ${path.module} $${x} %%{y}",
    "back\\slash \\u0041 \\n",
    "#cloud-config",
    "{{ ds.meta_data }} {% if %}",
    "---\n- yaml: [1, 2",
    "EOT\nEOF\n'''\n\"\"\"",
    "<&>",
    "ü 漢 😀",
    "\u0085\u009b\u00a0\u2028\u2029\ufeff",
    "\x01\x1b[31m\x7f",
    "",
    " ",
)
NUMBERS = (0, 7, 2**31 - 1, 0.5, 1.25, 60.0)


def every_key() -> dict[str, Any]:
    """Return all settings, each with a long value of its own."""
    tables: dict[str, Any] = {"cluster": "c" * 40, **{section: {} for section in SECTIONS}}
    for name, key in KEYS.items():
        section, _, field = name.rpartition(".")
        if section:
            tables[section][field] = f"/{'long' * 15}" if key.type is str else ["-Dx=y"] * 5 if key.type is tuple else 123456
    return tables | {"zookeeper": tables["zookeeper"] | {"extra": {f"property{i}": "x" * 60 for i in range(20)}}}


def odd() -> dict[str, Any]:
    texts = {f"text{index}": text for index, text in enumerate(ODD)}
    numbers = {f"number{index}": number for index, number in enumerate(NUMBERS)}
    return {
        "cluster": ODD[0] + ODD[2],
        "aws": texts | {"absent": None},
        "node": {},
        "ensemble": None,
        "timing": numbers | {"yes": True, "no": False},
        "zookeeper": {"jvm_flags": list(ODD), "extra": {text or "empty": text for text in ODD} | {"left out": None, "n": 7}},
    }
