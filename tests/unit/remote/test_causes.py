"""A cause in `status` begins with what is wrong, and is short. The errors are zkboot's real ones."""

from contextlib import nullcontext

import pytest
from botocore.exceptions import ClientError, ConnectTimeoutError

from zkboot.aws import operator_mode
from zkboot.aws.session import translate_aws_errors
from zkboot.errors import AccessDenied, UnknownFact, UnreadableObject
from zkboot.remote.causes import summarize_cause

DENIED = ClientError({"Error": {"Code": "AccessDenied", "Message": f"User: arn:aws:sts::{'1' * 300} is not authorized"}}, "")
NO_ROUTE = ConnectTimeoutError(endpoint_url="https://s3", error="(<AWSHTTPConnection(host='s3') at 0x7f6d379cafd0>, 'timed out')")
MESSAGES = (
    "{}",
    "waiting: no quorum seen, and it is unknown what the record says ({}); `zkboot status` shows all members",
    "2026-11-22T10:31:02Z gave up after 1800 s: it is unknown what the record says ({}) (for 30 s)",
)


@pytest.mark.parametrize("action", ["s3:GetObject", "ssm:GetParameter", "ec2:DescribeInstances"])
@pytest.mark.parametrize(
    ("error", "beginning"), [(DENIED, "the instance role needs the permission"), (NO_ROUTE, "the AWS service")]
)
def test_a_failed_call_has_one_short_cause_in_every_message(action, error, beginning, monkeypatch):
    monkeypatch.setattr(operator_mode, "is_active", lambda: False)
    with pytest.raises(UnknownFact) as failure, translate_aws_errors(action, "s3://bucket/control/orders/record.json"):
        raise error
    (cause,) = {summarize_cause(message.format(failure.value)) for message in MESSAGES}
    assert cause.startswith(beginning) and action in cause and len(cause) <= 200 and "0x" not in cause


def test_a_long_message_keeps_the_cause_in_its_middle():
    message = f"its server has ended: {'a warning | ' * 20}No space left on device{' | a warning' * 20}"
    assert summarize_cause(message) == message


@pytest.mark.parametrize("is_operator", [False, True])
@pytest.mark.parametrize("action", ["s3:PutObject", "ssm:GetParameter"])
@pytest.mark.parametrize("policy", ["a resource-based policy", "a service control policy: arn:aws:organizations::1:policy/p-1"])
def test_an_explicit_deny_is_not_blamed_on_a_missing_permission(policy, action, is_operator, monkeypatch):
    monkeypatch.setattr(operator_mode, "is_active", lambda: is_operator)
    refusal = f'User: ann is not authorized to perform: {action} on resource: "arn:aws:x" with an explicit deny in {policy}'
    with pytest.raises(AccessDenied) as failure, translate_aws_errors(action, "s3://bucket/key"):
        raise ClientError({"Error": {"Code": "AccessDenied", "Message": refusal}}, "")
    error = failure.value
    assert "need" not in error.next_step and error.is_permanent == is_operator
    assert ("encryption" in error.next_step) == (action == "s3:PutObject")
    cause = f"an explicit deny in {policy.partition(':')[0]} refuses {action} (s3://bucket/key)"
    assert {summarize_cause(message.format(error)) for message in MESSAGES} == {f"{cause}; {error.next_step}"}


@pytest.mark.parametrize("is_operator", [False, True])
@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("AccessDenied", "User: ann is not authorized to perform: kms:Decrypt on the resource associated with this ciphertext"),
        ("AccessDenied", "The ciphertext refers to a customer master key that does not exist, or you are not allowed to access."),
        ("KMS.NotFoundException", "Key 'arn:aws:kms:eu-west-1:1:key/k' does not exist"),
    ],
    ids=["kms:Decrypt", "ciphertext", "not found"],
)
def test_the_advice_for_a_key_that_may_be_deleted_leads_to_its_page(code, message, is_operator):
    mode = operator_mode.enter_operator_mode("rescuer") if is_operator else nullcontext()
    with mode, pytest.raises(UnreadableObject) as failure, translate_aws_errors("s3:GetObject", "s3://bucket/key"):
        raise ClientError({"Error": {"Code": code, "Message": message}}, "")
    error = failure.value
    assert error.next_step.endswith("docs/troubleshooting.md#a-kms-key-is-disabled") and "s3:" not in error.next_step
    assert ("instance role" in error.next_step) == (code == "AccessDenied" and not is_operator)
    assert error.is_permanent == (code == "AccessDenied" and is_operator)
    assert error.next_step in summarize_cause(MESSAGES[1].format(error))
