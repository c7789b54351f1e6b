"""Answers of moto that are given again while nothing has changed. Repeated reads would take a fifth of a sequence's CPU time."""

import threading
from collections.abc import Iterable
from typing import Any

from moto.s3.models import s3_backends

from tests.lab import gateway
from tests.lab.faults import HttpResponse
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.region import Region

DESCRIBE = (b"Action=DescribeInstances&", b"Action=DescribeAutoScalingGroups&")
ASKED = ("PATH_INFO", "QUERY_STRING", "HTTP_RANGE", "HTTP_IF_MATCH", "HTTP_IF_NONE_MATCH", "HTTP_X_AMZ_CHECKSUM_MODE")


class Remembered:
    """Stands for moto's application, behind IAM and the faults."""

    def __init__(self, region: Region) -> None:
        self._region, self._moto = region, gateway.MOTO
        self._answers: dict[object, tuple[object, HttpResponse]] = {}
        self._writes = 0
        self._s3 = threading.Lock()

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        if "/s3/aws4_request" in environ["HTTP_AUTHORIZATION"]:
            with self._s3:
                answer = self._of_s3(environ)
        elif (body := gateway.read_body(environ)).startswith(DESCRIBE):
            aws_region = environ["HTTP_AUTHORIZATION"].split("/")[2]
            answer = self._again(environ, (aws_region, body), self._instances())
        else:
            answer = gateway.run_wsgi(self._moto, environ)
        start_response(answer.status, [header for header in answer.headers if header[0].lower() != "date"])
        return [answer.body]

    def _of_s3(self, environ: dict[str, Any]) -> HttpResponse:
        if environ["REQUEST_METHOD"] != "GET":
            self._writes += 1
            return gateway.run_wsgi(self._moto, environ)
        sizes = [len(bucket.keys) for bucket in s3_backends[ACCOUNT][PARTITION].buckets.values()]  # an event may empty one
        return self._again(environ, tuple(map(environ.get, ASKED)), (self._writes, sizes))

    def _instances(self) -> object:
        region = self._region
        with region.autoscaling.lock:
            groups = [
                (
                    group.desired_capacity,
                    [(one.instance.id, one.lifecycle_state, one.health_status) for one in group.instance_states],
                )
                for group in region.autoscaling.groups()
            ]
            return groups, [region.ec2_state(machine) for machine in region.machines.values()]

    def _again(self, environ: dict[str, Any], question: object, state: object) -> HttpResponse:
        known, answer = self._answers.get(question, (None, None))
        if answer is None or known != state:
            answer = gateway.run_wsgi(self._moto, environ)
            self._answers[question] = state, answer
        return answer
