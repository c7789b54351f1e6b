"""Terraform with a copy of the stack.

Without Terraform or the AWS provider, the tests that need it are skipped with a clear message.
"""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.lab.terraform import NoTerraform, Stack, copy_and_init_module
from tests.terraform.plans import plan_cases

VARIABLES = """
  data_volume = { size = 20 }
  dashboard   = true
  settings = {
    ensemble  = { max_voters = 3, auto_restore = 3600.5 }
    zookeeper = { jvm_flags = ["-Dodd=\\"%'"], extra = { "preAllocSize" = 2000, "ssl.quorum.hostnameVerification" = false } }
    backup    = { copy_bucket = "copies" }
  }
"""


@pytest.fixture(scope="session")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """An initialised copy of the module, into which Terraform may write."""
    try:
        copy = copy_and_init_module(tmp_path_factory.mktemp("stack"))
    except NoTerraform as error:
        pytest.skip(str(error))
    with copy.with_one_provider() as stack:
        yield stack


@pytest.fixture(scope="session")
def planned(stack: Stack) -> dict[str, dict[str, Any]]:
    """The values of each planned resource by address, for the cluster `orders`."""
    errors, resources, _ = plan_cases(stack, "agreement", {"plan": (VARIABLES, "")}, "-verbose")["plan"]
    assert resources, errors
    return resources
