"""The settings that imported data needs. A missing one costs znodes or locks clients out, and a needless one stops the import."""

from typing import Any

import pytest

from zkboot.migrate.required_settings import find_data_requirements
from zkboot.settings.keys import Aws, Settings, Zookeeper
from zkboot.settings.sasl_properties import JAAS_CONFIG_PROPERTY, SASL_PROVIDER_CLASS
from zkboot.zookeeper.file_formats.transactions import TTL_OWNER_FLAG, Acl
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Stat, Znode

EXTENDED = {"extra": {"extendedTypesEnabled": True}}
JAAS_FLAG = f"-D{JAAS_CONFIG_PROPERTY}=/etc/jaas.conf"
PROVIDER = {"authProvider.1": SASL_PROVIDER_CLASS}
LARGEST_DATA_BYTES = Zookeeper().jute_maxbuffer - len("/app") - 20


def znode(owner: int = 0, acl: tuple[Acl, ...] = OPEN_ACL, size: int = 0) -> Znode:
    return Znode(bytes(size), acl, Stat(1, 1, 0, 0, 0, 0, 0, owner, 1))


WITH_TTL = znode(TTL_OWNER_FLAG | 5000)
OF_SERVER_255 = znode(TTL_OWNER_FLAG | 1 << 48)
FOR_SASL_USER = znode(acl=(Acl(31, "sasl", "kafka"),))
CASES: dict[str, tuple[Znode, dict[str, Any], str]] = {
    "a plain znode": (znode(), {}, ""),
    "a plain znode, with extended types": (znode(), EXTENDED, ""),
    "an ephemeral znode, with extended types": (znode(owner=1 << 56), EXTENDED, ""),
    "a TTL": (WITH_TTL, {}, "set zookeeper.extra.extendedTypesEnabled = true"),
    "a TTL, with extended types": (WITH_TTL, EXTENDED, ""),
    "a session of server 255": (OF_SERVER_255, {}, ""),
    "a session of server 255, with extended types": (OF_SERVER_255, EXTENDED, "remove zookeeper.extra.extendedTypesEnabled"),
    "the largest znode": (znode(size=LARGEST_DATA_BYTES), {}, ""),
    "a byte more": (znode(size=LARGEST_DATA_BYTES + 1), {}, "jute.maxbuffer, or to 2097152"),
    "a digest": (znode(acl=(Acl(31, "digest", "ann:hash"),)), {}, ""),
    "SASL is off": (FOR_SASL_USER, {}, 'set zookeeper.sasl = "on"'),
    "SASL is on": (FOR_SASL_USER, {"sasl": "on"}, ""),
    "Kerberos": (FOR_SASL_USER, {"jvm_flags": (JAAS_FLAG,), "extra": PROVIDER}, ""),
    "a provider without a login": (FOR_SASL_USER, {"extra": PROVIDER}, "need SASL"),
}


@pytest.mark.parametrize("case", CASES)
def test_exactly_the_missing_setting_is_named_with_its_znode(case: str) -> None:
    given, zookeeper, advice = CASES[case]
    settings = Settings("orders", Aws("bucket"), zookeeper=Zookeeper(**zookeeper))
    changes = find_data_requirements([("/", znode()), ("/app", given), ("/z", znode())], settings).setting_changes
    assert [advice in change and "'/app'" in change for change in changes] == ([True] if advice else [])
