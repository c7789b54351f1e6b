"""Makes ZooKeeper reachable at localhost, for agents and operators, by forwarding connections to this machine's server.

The server itself listens only at the address in its line of the configuration. Clients read that line to find the members, so it
must name the instance's address. systemd-socket-proxyd cannot do this job: it drops the answer if the client closes its sending
side first, as `echo srvr | socat - tcp:localhost:2181` does.

    python -m zkboot.host.localhost CONF_DIR     CONF_DIR is the folder of zoo.cfg; zookeeper-localhost.service runs it
"""

import asyncio
import contextlib
import socket
import sys
from asyncio import StreamReader, StreamWriter
from collections.abc import Iterable

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.model import Ports
from zkboot.zookeeper.config import dynamic_config

LOOPBACK_ADDRESSES = ("127.0.0.1", "::1")
CHUNK_BYTES = 1 << 16
# The kernel's buffers count against the unit's memory limit. By default they grow to megabytes for each client that reads slowly.
SOCKET_BUFFER_BYTES = 2 * CHUNK_BYTES
POLL_INTERVAL_SECONDS = 0.5  # between two checks whether the server listens


def read_local_server_endpoint(conf_dir: str) -> tuple[str, int]:
    """Return the address and the port at which this machine's server listens for clients. Raises `UnknownFact` or OSError."""
    static_properties = dynamic_config.parse_java_properties(files.read_text(dynamic_config.zoo_cfg_path(conf_dir)) or "")
    server_id = dynamic_config.read_myid(static_properties.get("dataDir", ""))
    local_server = dynamic_config.find_local_server_entry(conf_dir, server_id) if server_id is not None else None
    if local_server is None:
        raise UnknownFact(f"{conf_dir} does not say where this machine's server listens")
    return local_server.address, local_server.client_port


async def forward_loopback_to_server(address: str, port: int, loopback_addresses: Iterable[str] = LOOPBACK_ADDRESSES) -> None:
    """Forward connections from the loopback addresses to the server, both from the default client port and from `port`.

    Returns if no port can be opened, for example because the server itself listens on the loopback addresses.
    """
    while not await _is_listening(address, port):  # the server must bind first, as it may need localhost itself
        await asyncio.sleep(POLL_INTERVAL_SECONDS)

    async def forward_connection(client_reader: StreamReader, client_writer: StreamWriter) -> None:
        try:
            server_reader, server_writer = await asyncio.open_connection(address, port)
        except OSError:
            client_writer.close()
            return
        await asyncio.gather(_copy_until_eof(client_reader, server_writer), _copy_until_eof(server_reader, client_writer))
        server_writer.close()
        client_writer.close()

    listeners = []
    for host in loopback_addresses:
        for listen_port in {Ports().client, port}:
            with contextlib.suppress(OSError):  # the port is in use, or this machine has no IPv6
                listeners.append(await asyncio.start_server(forward_connection, host, listen_port))
    await asyncio.gather(*(listener.serve_forever() for listener in listeners))


async def _is_listening(address: str, port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection(address, port)
    except OSError:
        return False
    writer.close()
    return True


async def _copy_until_eof(source: StreamReader, target: StreamWriter) -> None:
    """Copy until the source has sent everything. The other direction continues, unless the connection broke."""
    try:
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            target.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, option, SOCKET_BUFFER_BYTES)
        while chunk := await source.read(CHUNK_BYTES):
            target.write(chunk)
            await target.drain()
        target.write_eof()
    except OSError:
        target.transport.abort()


if __name__ == "__main__":
    asyncio.run(forward_loopback_to_server(*read_local_server_endpoint(sys.argv[1])))
