"""A program that calls a stand-in for S3 from each kind of subnet, and prints the family that each call has used.

Each subnet is a network namespace. The resolver is glibc's, and gives eight addresses of each family, as for S3 with DNS64.
"""

import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

from botocore.config import Config

from tests.lab.isolation import CLONE_NEWNET, call_libc, run_ip_commands
from zkboot.aws.session import ClientCache, translate_aws_errors
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Aws

# The default routes lead to a bridge without ports, which drops packets as a security group does.
HAS_IPV4 = ("address add 10.0.0.5/24 dev void", "route add 0.0.0.0/0 dev void")
HAS_LINK_LOCAL_IPV4 = ("address add 169.254.7.7/32 dev void", "route add 0.0.0.0/0 dev void")
HAS_IPV6 = ("address add 2001:db8::5/64 dev void nodad", "route add ::/0 dev void")
HAS_PRIVATE_IPV6 = ("address add fd00::5/64 dev void nodad", "route add ::/0 dev void")  # glibc then prefers IPv4
PASSES_IPV4 = "route add local 192.0.2.0/24 dev lo src 10.0.0.5"
PASSES_NAT64 = "route add local 64:ff9b::/96 dev lo"
ENDLESS = 3600.0  # with this connect timeout, a call ends only if it waits for no dropped address
SHORT = 0.05
SUBNETS: dict[str, tuple[float, *tuple[str, ...]]] = {
    "IPv4 only": (ENDLESS, *HAS_IPV4, PASSES_IPV4),
    "both pass": (ENDLESS, *HAS_IPV4, *HAS_IPV6, PASSES_IPV4, PASSES_NAT64),
    "IPv4 is dropped": (ENDLESS, *HAS_IPV4, *HAS_IPV6, PASSES_NAT64),
    "IPv6 only": (ENDLESS, *HAS_IPV6, PASSES_NAT64),
    "IPv6 only, with link-local IPv4": (ENDLESS, *HAS_LINK_LOCAL_IPV4, *HAS_IPV6, PASSES_NAT64),
    "only the last address passes": (SHORT, *HAS_IPV4, *HAS_IPV6, "route add local 192.0.2.8 dev lo src 10.0.0.5"),
    "both are dropped": (SHORT, *HAS_IPV4, *HAS_IPV6),
    "no route": (ENDLESS,),
    "IPv6 is dropped": (ENDLESS, *HAS_IPV4, *HAS_IPV6, PASSES_IPV4),
    "IPv4 is preferred and dropped": (ENDLESS, *HAS_IPV4, *HAS_PRIVATE_IPV6, PASSES_NAT64),
}


class DualStackServer(TCPServer):
    address_family = socket.AF_INET6


class FamilyAsEtag(BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        self.send_response_only(200)
        self.send_header("ETag", "IPv4" if self.client_address[0].startswith("::ffff:") else "IPv6")
        self.end_headers()


def call_from_subnet(connect_timeout: float, *commands: str) -> str:
    call_libc("unshare", CLONE_NEWNET)
    run_ip_commands("link set lo up", "link add name void type bridge", "link set void arp off up", *commands)
    with DualStackServer(("::", 0), FamilyAsEtag) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        endpoint = f"http://s3.test:{server.server_address[1]}"
        aws = Aws("bucket", region="eu-west-1", endpoint_url=endpoint, metadata_endpoint=endpoint)
        config = Config(connect_timeout=connect_timeout, read_timeout=60, retries={"total_max_attempts": 1})
        try:
            with translate_aws_errors("s3:GetObject", "key"):
                s3 = ClientCache(aws, config_overrides=config).get_client("s3")
                return str(s3.head_object(Bucket="bucket", Key="key")["ETag"])
        except UnknownFact as error:
            return error.problem.rpartition("(")[2].rstrip(")")


if __name__ == "__main__":
    hosts = Path(sys.argv[1], "hosts")
    hosts.write_text("".join(f"{prefix}192.0.2.{n} s3.test\n" for prefix in ("", "64:ff9b::") for n in range(1, 9)))
    call_libc("unshare", 0x20000)  # CLONE_NEWNS
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    for source, target in ((hosts, "/etc/hosts"), ("/dev/null", "/etc/gai.conf")):
        if Path(target).exists():
            subprocess.run(["mount", "--bind", source, target], check=True)
    for name, subnet in SUBNETS.items():
        print(f"{name}: {call_from_subnet(*subnet)}", flush=True)
