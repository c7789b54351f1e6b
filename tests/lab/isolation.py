"""A network namespace without a way out, for tests and labs: a mistyped address goes nowhere.

`isolate()` moves a process there, with all that it starts later. A user who is not root gets a user namespace too, keeps their
user id, and may set up networks in it. Such a user cannot go back. So one helper process stays behind, and runs each `download`.
"""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from multiprocessing.connection import Client, Connection, Listener
from pathlib import Path
from typing import Any, NoReturn

from tests.lab.errors import NotPossibleHere

CLONE_NEWNET, CLONE_NEWUSER = 0x40000000, 0x10000000  # unshare(2)
CAP_NET_ADMIN, CAP_SYS_ADMIN = 12, 21  # capabilities(7)
CAPABILITY_VERSION = 0x20080522  # capget(2)
PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE = 47, 2  # prctl(2)
HELPER_VARIABLE = "ZKBOOT_LAB_HELPER"  # the helper's folder, in the environment of isolated processes
BLACKHOLE_RULE = "priority 1 table 1"  # the end of a routing rule (ip-rule(8)) whose packets vanish without an error


def isolate() -> None:
    """Leave the machine's network, or warn if the machine does not allow it. Call it before the first thread starts."""
    if is_isolated():
        return
    if why := _isolation_error():
        print(f"WARNING: no network namespace ({why}). Other hosts can be reached, and dead addresses refuse.", file=sys.stderr)
        return
    folder = _start_helper()
    _unshare()
    os.environ[HELPER_VARIABLE] = folder


def is_isolated() -> bool:
    return HELPER_VARIABLE in os.environ


def clear_aws_environment() -> None:
    """Use only the lab's AWS: no AWS setting of the user reaches this process."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ |= {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}


def download(
    command: Sequence[str | Path], cwd: Path | None = None, env: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program that fetches packages in the machine's own network. Returns its exit code and output."""
    variables = {name: value for name, value in (os.environ if env is None else env).items() if name != HELPER_VARIABLE}
    order = {"args": command, "cwd": os.path.abspath(cwd or "."), "env": variables}
    if not is_isolated():
        return _run_download(order)
    with Client(f"{os.environ[HELPER_VARIABLE]}/socket") as helper:
        helper.send(order)
        result: subprocess.CompletedProcess[str] | OSError = helper.recv()
    if isinstance(result, OSError):
        raise result
    return result


@contextmanager
def in_host_network() -> Iterator[None]:
    """Move this thread into the machine's own network inside this block, for downloads. Root only: others use `download`."""
    if not is_isolated():
        yield
        return
    with open("/proc/thread-self/ns/net", "rb") as inside, open(f"{os.environ[HELPER_VARIABLE]}/net", "rb") as host:
        call_libc("setns", host.fileno(), CLONE_NEWNET)
        try:
            yield
        finally:
            call_libc("setns", inside.fileno(), CLONE_NEWNET)


def join_network_of(pid: int) -> None:
    """Enter the network of an isolated process of this user."""
    for kind in ("user", "net"):
        if not os.path.samefile(f"/proc/{pid}/ns/{kind}", f"/proc/self/ns/{kind}"):
            with open(f"/proc/{pid}/ns/{kind}", "rb") as namespace:
                call_libc("setns", namespace.fileno(), 0)


def call_libc(function: str, *arguments: Any) -> None:
    """Make a system call that Python 3.11 lacks. Raises NotPossibleHere."""
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments):
        raise NotPossibleHere(f"{function}(2): {os.strerror(ctypes.get_errno())}")


def run_ip_commands(*commands: str, prefix: Sequence[str] = ()) -> str:
    """Run several `ip` commands in one process, and return their output. Raises NotPossibleHere with the error of ip(8)."""
    try:
        done = subprocess.run(
            [*prefix, "ip", "-batch", "-"], input="\n".join(commands), capture_output=True, text=True, check=False
        )
    except FileNotFoundError:
        raise NotPossibleHere("network namespaces need iproute2 and util-linux: ip, nsenter") from None
    if done.returncode:
        raise NotPossibleHere(f"ip {'; '.join(commands)}: {done.stderr.strip()}")
    return done.stdout


# --- the namespace


def _isolation_error() -> str:
    """Return why this process cannot be isolated, or "" if it can.

    A fork makes the attempt, because a process cannot leave its new namespace. Ubuntu, for example, gives users a namespace
    without any right in it.
    """
    if sys.platform != "linux":
        return "this is not Linux"
    read, write = os.pipe()
    if not (child := os.fork()):
        try:
            _unshare()
        except (NotPossibleHere, OSError) as error:
            os.write(write, str(error).encode())
        finally:
            os._exit(0)
    os.close(write)
    os.waitpid(child, 0)
    with open(read, encoding="utf-8") as answer:
        return answer.read()


def _unshare() -> None:
    user, group = os.geteuid(), os.getegid()
    call_libc("unshare", CLONE_NEWNET | (CLONE_NEWUSER if user else 0))
    if user:
        for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
            Path("/proc/self", name).write_text(text)
        _keep_capabilities(CAP_NET_ADMIN, CAP_SYS_ADMIN)
    # BLACKHOLE_RULE leads to a bridge without ports. Such rules must come before the rule for the machine's own addresses.
    run_ip_commands("link set lo up", "link add name void type bridge", "link set void arp off up")
    Path("/proc/sys/net/ipv4/conf/void/route_localnet").write_text("1")
    run_ip_commands(
        "route add default dev void src 127.0.0.1 table 1", "rule add priority 2 table local", "rule delete priority 0"
    )


def _keep_capabilities(*capabilities: int) -> None:
    """Keep these capabilities of the user namespace, also in the programs that this process starts."""
    mask = sum(1 << capability for capability in capabilities)
    call_libc("capset", (ctypes.c_uint32 * 2)(CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)(mask, mask, mask))
    for capability in capabilities:
        call_libc("prctl", *map(ctypes.c_ulong, (PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability, 0, 0)))


# --- the helper


def _start_helper() -> str:
    """Fork the helper and return its folder, which only this user can open. Both end with this process."""
    folder = tempfile.mkdtemp(prefix="zkboot-lab-")
    ended, alive = os.pipe()
    listens, starts = os.pipe()
    if not (helper := os.fork()):
        os.close(alive)
        _run_helper(folder, starts, ended)
    os.close(ended)
    os.close(starts)
    os.read(listens, 1)
    os.close(listens)
    os.symlink(f"/proc/{helper}/ns/net", f"{folder}/net")
    return folder


def _run_helper(folder: str, starts: int, ended: int) -> NoReturn:
    try:
        os.setsid()  # Ctrl-C is for the lab
        threading.Thread(target=_accept_downloads, args=(Listener(f"{folder}/socket", backlog=16),), daemon=True).start()
        os.close(starts)
        os.read(ended, 1)
        shutil.rmtree(folder)
        os.killpg(os.getpid(), signal.SIGKILL)  # with the downloads that still run
    finally:
        os._exit(1)


def _accept_downloads(listener: Listener) -> None:
    while True:
        threading.Thread(target=_handle_download, args=(listener.accept(),), daemon=True).start()


def _handle_download(caller: Connection) -> None:
    with caller:
        try:
            caller.send(_run_download(caller.recv()))
        except OSError as error:
            caller.send(error)


def _run_download(order: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(**order, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False)
