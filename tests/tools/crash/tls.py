"""Stories of TLS: a member renews its certificate, and a serving ensemble changes to TLS and back."""

import json
import time
from functools import partial

from tests.lab.scenario_helpers import assert_no_write_lost, between_cycles, force_full_check
from tests.lab.settings import deep_merge
from tests.lab.tls import has_switched, presents_certificate_of, read_authorities, write_client_pem
from tests.tools.crash.scene import Scene
from zkboot.tls.ca_parameters import MEMBER_CA_PURPOSE

DAY = 86_400.0


def a_certificate_is_renewed(scene: Scene) -> None:
    """Renew the certificate of a member whose certificate ends tomorrow. In the end, its server must use the new one."""
    member = scene.zk.followers()[0]
    folder = member.root / "etc/zookeeper/tls"
    before, signer = (folder / "node.pem").read_text(), read_authorities(scene.zk).filter_by_purpose(MEMBER_CA_PURPOSE)[0]
    scene.arm(member)
    with between_cycles(member):
        held = json.loads((folder / "held.json").read_text())
        (folder / "held.json").write_text(json.dumps(held | {"ends": time.time() + DAY}))

    def renewed() -> bool:
        if not member.answer():
            return False
        force_full_check(member)  # otherwise, after a kill, its next whole turn is up to an hour away
        member.zkboot("recover")
        return not scene.missed and (folder / "node.pem").read_text() != before and presents_certificate_of(member, signer)

    scene.until(renewed, "its server uses a new certificate")


def tls_is_switched_on_and_off(scene: Scene) -> None:
    """Require certificates for a while. Then refresh the machines to plain text, and back to TLS alone."""
    require_certificates(scene)
    refresh(scene, "off", "on")


def require_certificates(scene: Scene) -> None:
    """Require certificates of clients for a while. The case's own client has none and must wait. Another client writes."""
    zk, file = scene.zk, write_client_pem(scene.zk)
    before, zk.client_options = zk.client_options, {"use_ssl": True, "ca": file, "certfile": file, "keyfile": file}
    with assert_no_write_lost(zk):
        refresh(scene, "required", "on")
    zk.client_options = before


def refresh(scene: Scene, *wishes: str) -> None:
    """Replace all machines once for each of these values of `zookeeper.tls`. Each time, all orders are carried out again."""
    zk = scene.zk
    for wish in wishes:
        scene.arm_next_again()
        zk.new_launch_template_version(deep_merge(zk.plan.settings, {"zookeeper": {"tls": wish}}))
        zk.refresh()
        scene.until(lambda: zk.last_refresh()["Status"] == "Successful", f'all machines are replaced for tls = "{wish}"')
        scene.until_met()
        scene.until(partial(has_switched, zk, wish), "the members have restarted")
        scene.until_serving(3)
