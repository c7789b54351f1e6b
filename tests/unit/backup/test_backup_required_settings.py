"""The check that a node's server can load all data of a backup."""

from typing import Any

import pytest

from tests.unit.backups import make_manifest
from zkboot.backup.sequence_verifier import require_compatible_settings
from zkboot.errors import IncompatibleSettings
from zkboot.settings.keys import Aws, Settings, Zookeeper
from zkboot.zookeeper.data.ttl_znodes import has_extended_types

WITH, WITHOUT = (f"-Dzookeeper.extendedTypesEnabled={value}" for value in ("true", "false"))
EMPTY = {"first": 1, "last": 2, "largest": 0, "size": 0, "sha256": "", "pieces": (), "files": ()}


@pytest.mark.parametrize(
    ("zookeeper", "known"),
    [
        ({}, False),
        ({"jvm_flags": ("-Xss1m", WITH)}, True),
        ({"jvm_flags": (WITH, WITHOUT)}, False),
        ({"extra": {"extendedTypesEnabled": True}}, True),
        ({"extra": {"extendedTypesEnabled": "false"}, "jvm_flags": (WITH,)}, False),
    ],
)
def test_znodes_with_a_time_to_live_go_only_where_they_are_kept(zookeeper: dict[str, Any], known: bool) -> None:
    settings, plain = Settings("demo", Aws("bucket"), zookeeper=Zookeeper(**zookeeper)), make_manifest(dict(EMPTY))
    assert has_extended_types(settings) is known
    require_compatible_settings(plain, settings)
    if known:
        require_compatible_settings(plain._replace(extended_types=True), settings)
    else:
        with pytest.raises(IncompatibleSettings, match=r"Set zookeeper\.extra\.extendedTypesEnabled = true on every node"):
            require_compatible_settings(plain._replace(extended_types=True), settings)


@pytest.mark.parametrize("record", [70 << 20, 200 << 20])
def test_the_setting_is_named_with_which_a_server_loads_the_longest_record(record: int) -> None:
    manifest = make_manifest(EMPTY | {"largest": record})
    settings = Settings("demo", Aws("bucket"))
    with pytest.raises(IncompatibleSettings, match=r"Set zookeeper\.jute_maxbuffer = \d+ or more") as raised:
        require_compatible_settings(manifest, settings)
    least = int(str(raised.value).partition("jute_maxbuffer = ")[2].split()[0])
    require_compatible_settings(manifest, settings._replace(zookeeper=Zookeeper(jute_maxbuffer=least)))
    with pytest.raises(IncompatibleSettings):
        require_compatible_settings(manifest, settings._replace(zookeeper=Zookeeper(jute_maxbuffer=least - 1)))
