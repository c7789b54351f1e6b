"""Example settings for user data: few settings, all settings, and texts that wrong quoting would change."""

from typing import Any

from zkboot.settings.keys import KEYS, SECTIONS

MINIMAL_SETTINGS: dict[str, Any] = {"cluster": "orders", "aws": {"bucket": "my-zookeeper"}}
HARD_TO_QUOTE_TEXTS = (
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


def settings_with_every_key() -> dict[str, Any]:
    """Return all settings, each with a long value of its own."""
    tables: dict[str, Any] = {"cluster": "c" * 40, **{section: {} for section in SECTIONS}}
    for name, key in KEYS.items():
        section, _, field = name.rpartition(".")
        if section:
            tables[section][field] = f"/{'long' * 15}" if key.type is str else ["-Dx=y"] * 5 if key.type is tuple else 123456
    return tables | {"zookeeper": tables["zookeeper"] | {"extra": {f"property{i}": "x" * 60 for i in range(20)}}}


def hard_to_quote_settings() -> dict[str, Any]:
    texts = {f"text{index}": text for index, text in enumerate(HARD_TO_QUOTE_TEXTS)}
    numbers = {f"number{index}": number for index, number in enumerate(NUMBERS)}
    return {
        "cluster": HARD_TO_QUOTE_TEXTS[0] + HARD_TO_QUOTE_TEXTS[2],
        "aws": texts | {"absent": None},
        "node": {},
        "ensemble": None,
        "timing": numbers | {"yes": True, "no": False},
        "zookeeper": {
            "jvm_flags": list(HARD_TO_QUOTE_TEXTS),
            "extra": {text or "empty": text for text in HARD_TO_QUOTE_TEXTS} | {"left out": None, "n": 7},
        },
    }
