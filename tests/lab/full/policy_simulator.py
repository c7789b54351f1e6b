"""SimulatePrincipalPolicy in the lab, which moto lacks: whether a user may make certain calls, by the lab's own IAM."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from moto.core.responses import ActionResult
from moto.iam.access_control import IAMUserAccessKey
from moto.iam.models import iam_backends
from moto.iam.responses import IamResponse

from tests.lab.iam import ACCOUNT, ADMIN, PARTITION, ApiCall, policies_allow


@contextmanager
def patch_moto_policy_simulation() -> Iterator[None]:
    """Answer the call inside this block."""

    def simulated(response: Any) -> ActionResult:
        name = response._get_param("PolicySourceArn").rpartition("/")[2]
        users = {user.name: user for user in iam_backends[ACCOUNT][PARTITION].list_users("/")}
        if name in users:
            key = users[name].access_keys[0].access_key_id
            policies = tuple(IAMUserAccessKey(ACCOUNT, PARTITION, key, {}).collect_policies())
        else:  # the region's administrator is no user of moto's
            policies = ADMIN.policies
        calls = [ApiCall("", "", response.region, action, ("*",), {}, "query") for action in response._get_param("ActionNames")]
        results = [
            {"EvalActionName": call.action, "EvalDecision": "allowed" if policies_allow(call, policies) else "implicitDeny"}
            for call in calls
        ]
        return ActionResult({"EvaluationResults": results, "IsTruncated": False})

    with patch.object(IamResponse, "simulate_principal_policy", simulated, create=True):
        yield
