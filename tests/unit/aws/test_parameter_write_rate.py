"""SSM takes only a few writes a second, and `zkboot authority replace` writes a parameter for each application."""

import time
from types import SimpleNamespace
from typing import Any

import pytest
from botocore.exceptions import ClientError

from zkboot.aws import s3_store
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Aws, Settings


class LimitedSsm:
    """An SSM that takes so many writes, and as many more after each second of sleep."""

    def __init__(self, patch: pytest.MonkeyPatch, writes_per_second: int) -> None:
        self.values: dict[str, str] = {}
        self.rate = self.allowed = writes_per_second
        patch.setattr(time, "sleep", self.sleep)
        patch.setattr(s3_store, "get_shared_clients", lambda _: SimpleNamespace(get_client=lambda _: self))
        self.store = s3_store.S3Store(Settings("orders", Aws("b")))

    def sleep(self, seconds: float) -> None:
        self.allowed += int(seconds * self.rate)

    def put_parameter(self, **fields: Any) -> dict[str, int]:
        if not self.allowed:
            raise ClientError({"Error": {"Code": "ThrottlingException", "Message": "Rate exceeded"}}, "PutParameter")
        self.allowed -= 1
        self.values[fields["Name"]] = fields["Value"]
        return {"Version": 1}


def test_the_files_of_fifty_applications_are_all_written(monkeypatch: pytest.MonkeyPatch) -> None:
    ssm = LimitedSsm(monkeypatch, writes_per_second=3)
    for number in range(50):
        ssm.store.overwrite_secret(f"/zkboot/orders/clients/app{number}", "key", read_back=False)
    assert len(ssm.values) == 50


def test_a_write_that_stays_throttled_ends_with_its_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(UnknownFact, match="Rate exceeded"):
        LimitedSsm(monkeypatch, writes_per_second=0).store.overwrite_secret("/zkboot/orders/ca", "key")
