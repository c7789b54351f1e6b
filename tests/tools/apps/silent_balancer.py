"""nftables in place of the Network Load Balancer, for a region with `Namespaces`. Unlike HAProxy, it passes a host's silence on.

Each new connection goes to a random target. Once the load balancer has noticed a dead host, that host gets no new connections,
and a packet of an old connection gets a reset. AWS's passive health checks are left out.
"""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from tests.lab.idle_connections import run_nft
from tests.lab.network import Namespaces

RULES = """\
table ip {table} {{}}
flush table ip {table}
table ip {table} {{
  chain choose {{
    type nat hook output priority -100;
    ip daddr {{ {own} }} dnat to numgen random mod {count} map {{ {numbered} }}
  }}
  chain unhealthy {{
    type filter hook output priority 0;
    meta l4proto tcp ct original ip daddr {{ {own} }} ip daddr != {{ {targets} }} ct direction original reject with tcp reset
  }}
}}
"""


class SilentBalancer(NamedTuple):
    """A load balancer that needs `delay` seconds to notice a dead host. Load balancers with different delays can run together."""

    delay: int

    @property
    def name(self) -> str:
        return f"balancer-{self.delay}.orders.internal"

    @property
    def addresses(self) -> list[str]:
        """One address for each zone."""
        return [f"{Namespaces.PREFIX}.{250 + zone}.{self.delay}" for zone in range(3)]

    def set_targets(self, targets: Sequence[str]) -> None:
        """Raises NotPossibleHere."""
        rules = RULES.format(
            table=f"balancer{self.delay}",
            own=", ".join(self.addresses),
            count=len(targets),
            numbered=", ".join(f"{number} : {target}" for number, target in enumerate(targets)),
            targets=", ".join(targets),
        )
        run_nft(["-f", "-"], (), rules)

    @contextmanager
    def noticing(self, survivors: Sequence[str]) -> Iterator[None]:
        """Keep only these targets after the delay, unless the block has ended by then."""
        timer = threading.Timer(self.delay, self.set_targets, [survivors])
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
