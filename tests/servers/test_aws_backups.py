"""The bucket of backups on the lab's S3. Large objects are streams, and arrive completely or not at all."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.lab import faults
from tests.lab.aws import BUCKET, AwsNode, open_aws_node, set_page_size
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET, ApiCall
from zkboot.aws.backup_bucket import MIN_PART_BYTES, S3BackupStore
from zkboot.errors import AccessDenied, DamagedData, StaleState, UnknownFact, UnreadableObject
from zkboot.settings.keys import Backup

PREFIX = "backups/zk/"
KEY = f"{PREFIX}20261122T104700Z.tar.gz"


@pytest.fixture(scope="module")
def found() -> Iterator[AwsNode]:
    with open_aws_node() as one:
        yield one


def backups(found: AwsNode, **more: Any) -> S3BackupStore:
    return S3BackupStore(found.settings._replace(backup=Backup(prefix=PREFIX, bucket=BUCKET, **more)))


def unfinished(found: AwsNode) -> int:
    return len(found.region.client("s3").list_multipart_uploads(Bucket=BUCKET).get("Uploads", ()))


def test_several_parts_arrive_as_they_were_sent(found: AwsNode) -> None:
    store, body = backups(found), os.urandom(MIN_PART_BYTES * 2 + 12_345)
    parts: list[int] = []
    store._s3_client.meta.events.register(
        "provide-client-params.s3.UploadPart", lambda params, **_: parts.append(len(params["Body"]))
    )
    upload = store.upload(KEY, len(body))
    for at in range(0, len(body), 1_000_003):
        upload.send(body[at : at + 1_000_003])
    assert KEY not in store.list(PREFIX).objects
    upload.complete()
    assert b"".join(store.read(KEY)) == body
    assert parts == [MIN_PART_BYTES, MIN_PART_BYTES, 12_345], (
        "there are servers that want all parts but the last to be of one size"
    )


def test_the_parts_of_any_size_are_few_enough_and_none_is_too_small(found: AwsNode) -> None:
    store = backups(found)
    for size in (0, 9000 * MIN_PART_BYTES, 9000 * MIN_PART_BYTES + 1, 100 << 30, 5 << 40):
        upload = store.upload(KEY, size)
        assert upload._part_bytes >= 5 << 20 and -(-size // upload._part_bytes) <= 9000
        upload.abort()


def test_nothing_at_all_is_an_object_too(found: AwsNode) -> None:
    store = backups(found)
    store.upload(KEY, 0).complete()
    assert b"".join(store.read(KEY)) == b""


def test_what_is_not_there(found: AwsNode) -> None:
    store = backups(found)
    assert store.get(f"{PREFIX}none") is None
    with pytest.raises(DamagedData, match=f"s3://{BUCKET}/{PREFIX}none does not exist, although its manifest does"):
        b"".join(store.read(f"{PREFIX}none"))


def test_a_whole_backup_is_not_called_damaged_whatever_a_new_bucket_says(found: AwsNode) -> None:
    store = backups(found)
    store.upload(KEY, 0).complete()
    with found.fault(faults.answer_no_such_key, "s3:GetObject"):
        with pytest.raises(UnknownFact, match="S3 lists this object but cannot find it"):
            b"".join(store.read(KEY))
        with pytest.raises(UnknownFact, match="S3 lists this object"):
            store.get(KEY)


def no_such_upload(fault: faults.Fault, call: ApiCall, carry_out: Any) -> faults.HttpResponse:
    """Answer like S3 for an aborted upload. moto closes the connection instead."""
    return faults.error_answer(call, "NoSuchUpload", "The specified upload does not exist.")


def test_an_upload_that_another_has_aborted(found: AwsNode) -> None:
    store = backups(found)
    upload = store.upload(KEY, 1)
    assert store.abort_unfinished(KEY) == 1 and unfinished(found) == 0
    with found.fault(no_such_upload, "s3:PutObject"), pytest.raises(StaleState, match="was aborted by another node"):
        upload.send(bytes(MIN_PART_BYTES))
        upload.complete()
    upload.abort()  # a second abort is no error


def completed_unheard(fault: faults.Fault, call: ApiCall, carry_out: Any) -> faults.HttpResponse:
    """Complete the upload but lose the answer. After that, S3 no longer knows the upload."""
    if fault.met > 1:
        return no_such_upload(fault, call, carry_out)
    carry_out()
    raise faults.ConnectionDropped


def test_an_archive_is_kept_where_the_answer_to_its_completion_was_lost(found: AwsNode) -> None:
    store, body = backups(found), os.urandom(MIN_PART_BYTES + 7)
    upload = store.upload(KEY, len(body))
    upload.send(body)
    with found.fault(completed_unheard, "s3:PutObject") as fault:
        fault.only = lambda environ: environ["REQUEST_METHOD"] == "POST"
        upload.complete()
    assert fault.met == 2 and b"".join(store.read(KEY)) == body


def test_every_page_of_uploads_and_objects_is_read(found: AwsNode) -> None:
    store = backups(found)
    set_page_size(store._s3_client, "ListMultipartUploads", "MaxUploads", 1)
    set_page_size(store._s3_client, "ListObjectsV2", "MaxKeys", 1)
    names = [f"{PREFIX}20261122T10470{number}Z" for number in range(3)]
    for name in names:
        store.upload(KEY, 1)
        store.put(f"{name}.json", b"{}")
    assert {f"{name}.json" for name in names} <= store.list(PREFIX).objects.keys()
    assert store.abort_unfinished(KEY) == 3 and unfinished(found) == 0


def test_uploads_of_other_objects_go_on(found: AwsNode) -> None:
    store = backups(found)
    other, _ = store.upload(f"{KEY}.asc", 1), store.upload(KEY, 1)
    assert store.abort_unfinished(KEY) == 1 and unfinished(found) == 1
    other.abort()


def test_a_part_that_fails_is_told(found: AwsNode) -> None:
    upload = backups(found).upload(KEY, 1)
    with found.fault(faults.deny, "s3:PutObject"), pytest.raises(UnknownFact, match=f"s3:PutObject on s3://{BUCKET}/{KEY}"):
        upload.send(bytes(MIN_PART_BYTES))
        upload.complete()
    upload.abort()
    assert unfinished(found) == 0


def test_a_part_is_sent_again_when_the_service_fails_for_a_moment(found: AwsNode) -> None:
    store = backups(found)
    upload = store.upload(KEY, 1)
    with found.fault(faults.unavailable, "s3:PutObject", times=1):
        upload.send(bytes(MIN_PART_BYTES))
        upload.complete()
    assert b"".join(store.read(KEY)) == bytes(MIN_PART_BYTES)


def test_encryption_is_asked_for(found: AwsNode) -> None:
    store = backups(found, sse="aws:kms", kms_key="alias/backups")
    store.upload(KEY, 1).complete()
    store.put(f"{PREFIX}mark", b"{}")
    for key in (KEY, f"{PREFIX}mark"):
        head = found.region.client("s3").head_object(Bucket=BUCKET, Key=key)
        assert (head["ServerSideEncryption"], head["SSEKMSKeyId"]) == ("aws:kms", "alias/backups")


def test_a_profile_and_an_endpoint_for_backups_alone(found: AwsNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    credentials = tmp_path / "credentials"
    credentials.write_text(f"[vault]\naws_access_key_id = {ADMIN_KEY}\naws_secret_access_key = {ADMIN_SECRET}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(credentials))
    before = found.calls("s3:PutObject")
    store = backups(found, profile="vault", endpoint=found.settings.aws.endpoint_url)
    store.upload("elsewhere/x", 1).complete()  # the instance role may not do this
    assert b"".join(store.read("elsewhere/x")) == b"" and found.calls("s3:PutObject") == before
    with pytest.raises(UnknownFact, match="profile \\(none\\) could not be found; add the profile to /etc/zkboot/cred"):
        backups(found, profile="none").list(PREFIX)


LOCKED = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"


def of_an_older_server(fault: faults.Fault, call: ApiCall, carry_out: Any) -> faults.HttpResponse:
    return faults.error_answer(call, "NotImplemented", "A header you provided implies functionality that is not implemented")


def of_a_locked_bucket(fault: faults.Fault, call: ApiCall, carry_out: Any) -> faults.HttpResponse:
    return faults.error_answer(call, "InvalidRequest", LOCKED)


def sends_content(environ: faults.Environ) -> bool:
    return environ["REQUEST_METHOD"] == "PUT" and not environ.get("HTTP_X_AMZ_COPY_SOURCE")


def test_another_server_is_sent_the_oldest_checksum_which_a_locked_bucket_takes_too(found: AwsNode) -> None:
    store = backups(found, endpoint=found.settings.aws.endpoint_url)
    with (
        found.fault(of_an_older_server, "s3:*") as newer,
        found.fault(of_a_locked_bucket, "s3:PutObject") as bare,
    ):
        newer.only = lambda environ: "CHECKSUM" in " ".join(environ) or "aws-chunked" in environ.get("HTTP_CONTENT_ENCODING", "")
        bare.only = lambda environ: sends_content(environ) and "HTTP_CONTENT_MD5" not in environ
        body = os.urandom(MIN_PART_BYTES + 1)
        upload = store.upload(KEY, len(body))
        upload.send(body)
        upload.complete()
        store.put(f"{PREFIX}mark", b"{}")
        assert b"".join(store.read(KEY)) == body and store.get(f"{PREFIX}mark") == b"{}"
        assert store.list(PREFIX).objects and not store.abort_unfinished(KEY)
        store.delete(KEY)


def in_an_archive_class(fault: faults.Fault, call: ApiCall, carry_out: Any) -> faults.HttpResponse:
    return faults.error_answer(call, "InvalidObjectState", "The operation is not valid for the object's storage class")


def test_an_archive_that_a_rule_has_moved_to_glacier_is_no_lack_of_permission(found: AwsNode) -> None:
    store = backups(found)
    store.put(KEY, b"")
    with (
        found.fault(in_an_archive_class, "s3:GetObject"),
        pytest.raises(UnknownFact, match="aws s3api restore-object"),
    ):
        b"".join(store.read(KEY))


@pytest.mark.parametrize(
    ("code", "message", "advice", "is_about_this_object"),
    [
        ("KMS.DisabledException", "the key is disabled", "enable that KMS key again", True),
        ("KMS.KMSInvalidStateException", "the key is pending deletion", "enable that KMS key again", True),
        ("InvalidObjectState", "not valid for the storage class", "restore-object", True),
        ("AccessDenied", "not authorized to perform: kms:Decrypt", "the key's policy", True),
        ("AccessDenied", "The ciphertext refers to a customer master key that does not exist", "a-kms-key-is-disabled", True),
        ("AccessDenied", "not authorized to perform: s3:GetObject", "needs the permission s3:GetObject", False),
        ("InvalidRequest", "any words", "zkboot asks again", False),
    ],
)
def test_the_refusal_of_one_object_is_told_from_other_failures(
    found: AwsNode, code: str, message: str, advice: str, is_about_this_object: bool
) -> None:
    store = backups(found)
    store.put(KEY, b"")
    with (
        found.fault(lambda fault, call, carry_out: faults.error_answer(call, code, message), "s3:GetObject"),
        pytest.raises(UnknownFact, match=advice) as refusal,
    ):
        store.get(KEY)
    assert isinstance(refusal.value, UnreadableObject) == is_about_this_object
    assert isinstance(refusal.value, AccessDenied) == (code == "AccessDenied")
