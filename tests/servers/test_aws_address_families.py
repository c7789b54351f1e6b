"""Calls to AWS from subnets that drop IPv6 or IPv4, with the real resolver and the real kernel."""

import os
import socket
import sys
from pathlib import Path

import pytest
from botocore.config import Config

from tests.lab.isolation import is_isolated
from tests.lab.programs import ROOT, run_program
from zkboot.aws.session import ClientCache, translate_aws_errors
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Aws


@pytest.mark.skipif(not is_isolated(), reason="SKIPPED, NOT PROVED: this user may not make a network namespace")
def test_a_call_waits_for_no_family_that_the_network_drops(tmp_path: Path) -> None:
    variables = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "RESOLV_MULTI": "on", "AWS_EC2_METADATA_DISABLED": "true"}
    variables |= {"AWS_ACCESS_KEY_ID": "lab", "AWS_SECRET_ACCESS_KEY": "lab"}
    program = (sys.executable, "-m", "tests.servers.subnets", tmp_path)
    done = run_program("timeout", "300", "unshare", "--map-root-user", *program, cwd=ROOT, env=variables)
    assert done.stdout.splitlines() == [
        "IPv4 only: IPv4",
        "both pass: IPv6",
        "IPv4 is dropped: IPv6",
        "IPv6 only: IPv6",
        "IPv6 only, with link-local IPv4: IPv6",
        "only the last address passes: IPv4",
        "both are dropped: timed out",
        "no route: Network is unreachable",
        "IPv6 is dropped: IPv4",
        "IPv4 is preferred and dropped: IPv6",
    ]


@pytest.mark.timeout(60)
def test_a_call_gives_up_on_a_peer_that_is_silent_in_the_tls_handshake(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "lab")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "lab")
    with socket.create_server(("127.0.0.1", 0)) as peer:  # the kernel accepts the connection, and nobody answers
        aws = Aws("bucket", region="eu-west-1", endpoint_url=f"https://127.0.0.1:{peer.getsockname()[1]}")
        config = Config(connect_timeout=0.1, retries={"total_max_attempts": 1})
        with pytest.raises(UnknownFact, match=r"timed out|timeout"), translate_aws_errors("s3:GetObject", "key"):
            ClientCache(aws, config_overrides=config).get_client("s3").head_object(Bucket="bucket", Key="key")
