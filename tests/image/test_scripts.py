"""The scripts: their form, and their error messages."""

import hashlib
import os
import re
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.lab.isolation import download
from tests.lab.programs import PACKER, ROOT, require_program, run_program

PROVISION = PACKER / "provision"
STEPS = sorted(PROVISION.glob("[0-9]*.sh"))
SCRIPTS = [
    path for path in sorted(PACKER.rglob("*")) if path.is_file() and path.read_bytes()[:20].startswith(b"#!/usr/bin/env bash")
]
FAMILIES = sorted((PROVISION / "families").iterdir())
READ = [PROVISION / "common.sh", PROVISION / "checks.sh", *FAMILIES]
SHELL = [*SCRIPTS, *READ, *sorted((ROOT / "tests/setup").iterdir()), ROOT / ".ci/run"]
CHOSEN = {"TARBALL": "", "SHA512": "0" * 128, "SIGNATURE": "none", "KEYS": ""}


def test_shellcheck_has_nothing_to_say() -> None:
    done = run_program(require_program("shellcheck"), "--external-sources", "--source-path=SCRIPTDIR", *SHELL)
    assert done.returncode == 0, done.stdout


def test_they_are_formatted() -> None:
    done = run_program(require_program("shfmt"), "-d", "-i", "4", *SHELL)
    assert done.returncode == 0, done.stdout


def test_each_step_is_numbered_strict_and_named() -> None:
    assert len({path.name[:2] for path in STEPS}) == len(STEPS)
    for path in STEPS:
        assert '. "$IMAGE/provision/common.sh"\n' in path.read_text(), path
        assert os.access(path, os.X_OK), path
    assert "set -Eeuo pipefail" in (PROVISION / "common.sh").read_text()


def test_each_family_defines_the_same_names_and_only_a_family_names_a_package_manager() -> None:
    debian, amazon = (
        set(re.findall(r"^(\w+)(?:=|\(\))", (PROVISION / f"families/{name}.sh").read_text(), re.MULTILINE))
        for name in ("debian", "amazon")
    )
    assert debian - {"apt"} == amazon - {"dnf"}
    others = (*PROVISION.glob("*.sh"), *PACKER.glob("*.hcl"), *(PACKER / "files").iterdir())
    assert [path.name for path in others if re.search(r"\b(apt|dpkg|dnf|rpm)\b", path.read_text())] == []


def test_a_step_that_fails_is_named_with_its_command(tmp_path: Path) -> None:
    script = tmp_path / "70-thing.sh"
    script.write_text('#!/usr/bin/env bash\n. "$IMAGE/provision/common.sh"\nstep "the third thing"\nls /nowhere/at/all\n')
    done = run_program("bash", script, env={**os.environ, "IMAGE": str(PACKER)})
    assert done.returncode != 0
    assert "image: FAILED: the third thing (70-thing.sh line 4: ls /nowhere/at/all)" in done.stdout


def test_the_operators_own_scripts_run_in_order_beside_their_files(tmp_path: Path) -> None:
    (tmp_path / "provision").symlink_to(PROVISION)
    own = tmp_path / "own"
    own.mkdir()
    assert run_program(PROVISION / "70-own-scripts.sh", env={**os.environ, "IMAGE": str(tmp_path)}).returncode == 0, (
        "there are none"
    )
    (own / "20-second.sh").write_text("echo second >>told\nexit 3\n")
    (own / "10-first.sh").write_text("cat agent.conf >told\n")
    (own / "agent.conf").write_text("first\n")
    done = run_program(PROVISION / "70-own-scripts.sh", env={**os.environ, "IMAGE": str(tmp_path)})
    assert (own / "told").read_text() == "first\nsecond\n"
    assert done.returncode == 3 and "FAILED: your script 20-second.sh" in done.stdout


def run_own_script(image: Path, content: bytes, *launcher: str | Path) -> subprocess.CompletedProcess[str]:
    """Run the build's step for one script of the operator. An upload need not keep a file's mode, so it is not executable."""
    (image / "provision").symlink_to(PROVISION)
    (image / "own").mkdir()
    (image / "own/10-agent.sh").write_bytes(content)
    return run_program(*launcher, "bash", PROVISION / "70-own-scripts.sh", env={**os.environ, "IMAGE": str(image)})


@pytest.mark.parametrize(
    "first_line",
    ["#!/bin/bash -e", "#! /bin/sh -e", "#!\t/bin/bash \t -eu \t", "#!/usr/bin/env -S bash -e -o pipefail"],
)
def test_an_own_script_stops_at_a_failure_if_its_first_line_says_so(tmp_path: Path, first_line: str) -> None:
    done = run_own_script(tmp_path, f"{first_line}\necho begun\n(exit 7)\necho gone on\n".encode())
    assert done.returncode == 7 and "FAILED: your script 10-agent.sh" in done.stdout
    assert "begun" in done.stdout and "gone on" not in done.stdout


@pytest.mark.parametrize(
    "content",
    [
        b"false\n[[ $BASH ]] && echo installed",
        b"#!\nfalse\n[[ $BASH ]] && echo installed\n",
        b"#!/usr/bin/env bash\nfalse\necho installed\n",
        b"#!/usr/bin/env python3\nprint('installed')\n",
        b"#!/bin/sh\necho installed\nexit\n\x1f\x8b\x08\x00\r\n",
    ],
    ids=["no first line", "no interpreter", "no option", "Python", "an installer with its archive"],
)
def test_an_own_script_gets_its_interpreter_and_no_option_of_the_build(tmp_path: Path, content: bytes) -> None:
    done = run_own_script(tmp_path, content)
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "installed")


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"#!/opt/none/bash -e\necho begun\n", "names the interpreter /opt/none/bash, which the builder does not have"),
        (b"#!/usr/bin/env no-such-shell\necho begun\n", "no-such-shell"),
        (b"#!/bin/bash -e\r\necho begun\r\n", "has Windows' line ends"),
        (b"#!/bin/bash\nset -e\r\necho begun\r\n", "has Windows' line ends"),
        (b"# the agent\recho begun\r", "has Windows' line ends"),
        ("#!/bin/bash -e\necho begun\n".encode("utf-8-sig"), "begins with a byte order mark"),
        ("#!/bin/bash -e\necho begun\n".encode("utf-16"), "begins with a byte order mark"),
    ],
    ids=["no such interpreter", "not on the path", "CRLF", "CRLF after the first line", "CR", "UTF-8 with a mark", "UTF-16"],
)
def test_an_own_script_that_cannot_run_as_written_is_refused_with_the_cause(tmp_path: Path, content: bytes, cause: str) -> None:
    done = run_own_script(tmp_path, content)
    assert done.returncode != 0 and "FAILED: your script 10-agent.sh" in done.stdout
    assert cause in done.stdout and "begun" not in done.stdout


def test_an_own_script_runs_from_a_folder_with_noexec(tmp_path: Path) -> None:
    if run_program("unshare", "--mount", "true").returncode:
        pytest.skip("SKIPPED, NOT PROVED: this user may not mount")
    mount = 'mount --bind -o noexec "$IMAGE/own" "$IMAGE/own" && chmod +x "$IMAGE"/own/* && exec "$@"'
    script = b"#!/bin/bash -e\ntest ! -x $0\n(exit 7)\ntrue\n"
    assert run_own_script(tmp_path, script, "unshare", "--mount", "sh", "-c", mount, "sh").returncode == 7


def test_a_tarball_that_is_not_the_pinned_one_is_not_unpacked(tmp_path: Path) -> None:
    (tmp_path / "provision").symlink_to(PROVISION)
    (tmp_path / "ami").mkdir()
    tarball = tmp_path / "ami/zookeeper.tar.gz"
    tarball.write_bytes(b"something else")
    pinned, found = "0" * 128, hashlib.sha512(tarball.read_bytes()).hexdigest()
    told = {"IMAGE": str(tmp_path), "ZOOKEEPER_VERSION": "0.0.0-test", "ZOOKEEPER_SHA512": pinned}
    done = run_program(PROVISION / "30-zookeeper.sh", env={**os.environ, **told})
    assert done.returncode == 1
    assert f"zookeeper_sha512 is {pinned}, the tarball's SHA-512 is {found}" in done.stdout
    assert "FAILED: the tarball's SHA-512" in done.stdout
    assert not Path("/opt/zookeeper-0.0.0-test").exists()


@pytest.fixture
def signed(tmp_path: Path) -> dict[str, str]:
    """Make a file, its signature by the first of two new keys, both keys, and their fingerprints."""
    gpg = [
        require_program("gpg"),
        "--homedir",
        str(tmp_path / "gpg"),
        "--batch",
        "--quiet",
        "--pinentry-mode",
        "loopback",
        "--passphrase",
        "",
    ]
    (tmp_path / "gpg").mkdir(mode=0o700)
    for name in ("one", "two"):
        made = run_program(*gpg, "--quick-generate-key", f"{name}@example", "ed25519", "sign", "never")
        assert made.returncode == 0, made.stdout
    listed = run_program(*gpg, "--list-keys", "--with-colons").stdout
    one, two = re.findall(r"^fpr:+([0-9A-F]{40}):", listed, re.MULTILINE)
    (tmp_path / "file").write_text("content\n")
    run_program(*gpg, "--armor", "--local-user", one, "--detach-sign", tmp_path / "file")
    (tmp_path / "KEYS").write_text("a heading, as Apache's KEYS has many\n\n" + run_program(*gpg, "--armor", "--export").stdout)
    run_program("gpgconf", "--homedir", tmp_path / "gpg", "--kill", "all")
    return {
        "file": str(tmp_path / "file"),
        "signature": str(tmp_path / "file.asc"),
        "keys": str(tmp_path / "KEYS"),
        "one": one,
        "two": two,
    }


def verify(signed: dict[str, str], fingerprint: str) -> "tuple[int, str]":
    done = run_program(PROVISION / "verify-signature", signed["file"], signed["signature"], signed["keys"], fingerprint)
    return done.returncode, done.stdout


def test_a_signature_by_the_pinned_key_is_taken(signed: dict[str, str]) -> None:
    assert verify(signed, signed["one"]) == (0, "")


def test_a_good_signature_by_another_key_of_the_file_is_not(signed: dict[str, str]) -> None:
    code, said = verify(signed, signed["two"])
    assert code == 1
    assert f"file is not signed by the pinned key (zookeeper_key) {signed['two']}" in said


def test_a_signature_of_another_content_is_not(signed: dict[str, str]) -> None:
    Path(signed["file"]).write_text("other content\n")
    code, said = verify(signed, signed["one"])
    assert (code, "BAD signature" in said, "is not used" in said) == (1, True, True)


def test_a_file_here_is_taken_with_its_signature(tmp_path: Path) -> None:
    for name in ("z.tar.gz", "z.tar.gz.asc", "KEYS"):
        (tmp_path / name).write_text(name)
    done = fetch(tmp_path / "to", TARBALL=str(tmp_path / "z.tar.gz"), SIGNATURE="", KEYS=str(tmp_path / "KEYS"))
    assert (done.returncode, done.stdout) == (0, "")
    assert {path.name: path.read_text() for path in (tmp_path / "to").iterdir()} == {
        "zookeeper.tar.gz": "z.tar.gz",
        "zookeeper.tar.gz.asc": "z.tar.gz.asc",
        "KEYS": "KEYS",
    }
    assert fetch(tmp_path / "to", TARBALL=str(tmp_path / "z.tar.gz")).returncode == 0
    assert [path.name for path in (tmp_path / "to").iterdir()] == ["zookeeper.tar.gz"], (
        "an old signature would be of another tarball"
    )


def test_a_missing_file_is_named_with_what_to_do(tmp_path: Path) -> None:
    done = fetch(tmp_path / "to", TARBALL="/nowhere/z.tar.gz")
    assert done.returncode == 1
    assert "ZooKeeper's tarball: the file /nowhere/z.tar.gz does not exist; give another file, or a URL" in done.stdout


def test_an_unreachable_url_is_named_with_what_to_do(tmp_path: Path) -> None:
    require_program("curl")
    with socket.socket() as silent:  # it has a port, and does not listen
        silent.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/z.tar.gz"
        done = fetch(tmp_path / "to", TARBALL=url)
    assert done.returncode == 1
    assert f"could not be downloaded from {url}: check that this machine reaches it" in done.stdout


class Site:
    """Files at a URL, which a test changes between two builds."""

    def __init__(self, folder: Path, url: str) -> None:
        self.folder, self.url = folder, url

    def has(self, tarball: str, signature: str, keys: str) -> None:
        for name, content in (("z.tar.gz", tarball), ("z.tar.gz.asc", signature), ("KEYS", keys)):
            (self.folder / name).write_text(content)

    def fetched(self, folder: Path, **more: str) -> list[str]:
        """Fetch the three files as a build does that wants the tarball `right`. Return their contents."""
        chosen = {"TARBALL": f"{self.url}/z.tar.gz", "SIGNATURE": "", "KEYS": f"{self.url}/KEYS"}
        done = fetch(folder, **chosen, **more, SHA512=hashlib.sha512(b"right").hexdigest())
        assert done.returncode == 0, done.stdout
        return [(folder / name).read_text() for name in ("zookeeper.tar.gz", "zookeeper.tar.gz.asc", "KEYS")]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    require_program("curl")
    folder = tmp_path / "site"
    folder.mkdir()
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield Site(folder, f"http://127.0.0.1:{server.server_port}")
        server.shutdown()


def test_a_wrong_download_is_not_used_by_the_next_build(site: Site, tmp_path: Path) -> None:
    site.has("a proxy's page", "a proxy's page", "a proxy's page")
    site.fetched(tmp_path / "to")
    site.has("right", "signature", "keys")
    assert site.fetched(tmp_path / "to") == ["right", "signature", "keys"]


def test_the_next_build_downloads_only_what_may_have_changed(site: Site, tmp_path: Path) -> None:
    site.has("right", "signature", "keys")
    site.fetched(tmp_path / "to")
    site.has("not asked for", "signature", "more keys")
    assert site.fetched(tmp_path / "to") == ["right", "signature", "more keys"]


def test_the_next_build_needs_no_download(site: Site, tmp_path: Path) -> None:
    site.has("right", "signature", "keys")
    site.fetched(tmp_path / "to")
    for path in site.folder.iterdir():
        path.unlink()
    assert site.fetched(tmp_path / "to") == ["right", "signature", "keys"]


@pytest.mark.parametrize("mirrored", [["right", "-----BEGIN PGP SIGNATURE-----"], ["a proxy's page"] * 2, []])
def test_the_mirror_is_asked_first_and_else_the_archive(site: Site, tmp_path: Path, mirrored: list[str]) -> None:
    good = "right" in mirrored
    site.has("blocked" if good else "right", "signature", "keys")
    for name, content in zip(("m.tar.gz", "m.tar.gz.asc"), mirrored, strict=False):
        (site.folder / name).write_text(content)
    expected = mirrored if good else ["right", "signature"]
    assert site.fetched(tmp_path / "to", MIRROR=f"{site.url}/m.tar.gz") == [*expected, "keys"]


@pytest.mark.long
def test_a_download_that_hangs_ends(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        done = fetch(tmp_path / "to", TARBALL=f"http://127.0.0.1:{silent.getsockname()[1]}/z.tar.gz")
    assert done.returncode == 1 and "could not be downloaded" in done.stdout


@pytest.mark.parametrize(("failures", "code"), [(2, 0), (9, 1)])
def test_dnf_is_tried_again_a_few_times(tmp_path: Path, failures: int, code: int) -> None:
    (tmp_path / "dnf").write_text(f'#!/bin/sh\necho >>"$0.calls"; [ "$(wc -l <"$0.calls")" -gt {failures} ]\n')
    (tmp_path / "dnf").chmod(0o755)
    script = f"set -eu; . {PROVISION}/families/amazon.sh; sleep() {{ :; }}; install_packages tar"
    assert run_program("bash", "-c", script, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}).returncode == code


@pytest.mark.parametrize("proxy_has_it", [True, False])
def test_the_agent_comes_through_the_proxy_or_else_directly(site: Site, proxy_has_it: bool) -> None:
    """The site is the proxy too: it takes the whole URL of a request for the path of a file."""
    url = f"{site.url}/agent.deb"
    (site.folder / "agent.deb").write_text("directly")
    if proxy_has_it:
        (site.folder / url).parent.mkdir(parents=True)
        (site.folder / url).write_text("through the proxy")
    script = f'set -eu; . {PROVISION}/families/debian.sh; snap() {{ :; }}; apt() {{ cat "$2"; }}; install_agent 2>/dev/null'
    done = run_program(
        "bash", "-c", script, env={"PATH": os.environ["PATH"], "AGENT_URL": url, "http_proxy": site.url, "https_proxy": site.url}
    )
    assert (done.returncode, done.stdout) == (0, "through the proxy" if proxy_has_it else "directly")


def fetch(folder: Path, **chosen: str) -> "subprocess.CompletedProcess[str]":
    return run_program(PACKER / "fetch-tarball", folder, env={**os.environ, **CHOSEN, **chosen})


def test_without_packer_the_build_says_what_to_install(tmp_path: Path) -> None:
    for name in ("bash", "dirname"):
        (tmp_path / name).symlink_to(require_program(name))
    done = run_program(PACKER / "build", env={**os.environ, "PATH": str(tmp_path)})
    assert done.returncode == 1
    assert "Packer is missing, which builds the image: install Packer 1.14.0 or newer" in done.stdout


def test_an_old_packer_is_refused(tmp_path: Path) -> None:
    old = tmp_path / "packer"
    old.write_text("#!/bin/sh\necho Packer v1.6.6\n")
    old.chmod(0o755)
    done = run_program(PACKER / "build", env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert done.returncode == 1
    assert "Packer 1.6.6 is too old: install 1.14.0 or newer" in done.stdout


def build(folder: Path, *arguments: str, **environment: str) -> "subprocess.CompletedProcess[str]":
    """Run `packer/build` with replacements for the programs that it calls. Packer's writes down its arguments."""
    packer = folder / "packer"
    packer.mkdir()
    shutil.copy(PACKER / "build", packer)
    stand_in = 'echo "$@" >>told; echo Packer v1.99.0; [ "$1" != build ] || exit "${BUILD_EXIT_CODE:-0}"'
    for name, script in {"prepare": "", "packer": stand_in}.items():
        (packer / name).write_text(f"#!/bin/sh\n{script}\n")
        (packer / name).chmod(0o755)
    own = {"PATH": f"{packer}:{os.environ['PATH']}", "VENV": sys.prefix, "AWS_EC2_METADATA_DISABLED": "true"}
    return run_program(packer / "build", *arguments, env={**os.environ, **own, **environment})


def test_the_build_takes_each_option_of_packer(tmp_path: Path) -> None:
    """The options are for `packer build`: its other commands would refuse some of them."""
    assert build(tmp_path, "-var", "a=b", "-on-error=ask", "-var-file=c", AWS_REGION="eu-west-1").returncode == 0
    *others, last = (tmp_path / "told").read_text().splitlines()
    assert "-on-error=ask" in last.split() and others == ["version", "init packer", "validate -var=a=b -var-file=c packer"]


def test_a_wrong_profile_is_named_in_one_line(tmp_path: Path) -> None:
    done = build(tmp_path, AWS_PROFILE="typo")
    assert done.returncode == 1
    assert done.stdout == (
        "The region cannot be found out: The config profile (typo) could not be found. "
        "Correct AWS_PROFILE or the file, and run this again.\n"
    )


@pytest.mark.parametrize(("login", "cause"), [({}, "No AWS credentials"), ({"AWS_PROFILE": "typo"}, "profile (typo)")])
def test_a_missing_login_is_named_before_packer_and_after_its_failure(tmp_path: Path, login: dict[str, str], cause: str) -> None:
    done = build(tmp_path, AWS_REGION="eu-west-1", BUILD_EXIT_CODE="7", **login)
    first, _, last = done.stdout.splitlines()
    assert done.returncode == 7 and first == last and cause in first and "AWS_PROFILE" in first


@pytest.mark.parametrize(
    "login",
    [
        {"AWS_ACCESS_KEY": "key", "AWS_SECRET_KEY": "secret"},
        {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_PROFILE": "gone"},
        {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_CREDENTIAL_EXPIRATION": "no date"},
    ],
)
def test_a_login_that_only_packer_can_use_builds_the_image(tmp_path: Path, login: dict[str, str]) -> None:
    done = build(tmp_path, AWS_REGION="eu-west-1", **login)
    assert done.returncode == 0 and "Traceback" not in done.stdout
    assert done.stdout.splitlines()[-1].startswith("The image is built")


@pytest.mark.parametrize("profile", ["keys", "process", "role"])
def test_a_good_login_gets_no_warning_and_no_second_prompt(tmp_path: Path, profile: str) -> None:
    (tmp_path / "config").write_text(
        "[profile keys]\naws_access_key_id = key\naws_secret_access_key = secret\n"
        "[profile process]\ncredential_process = touch prompted\n"
        "[profile role]\nrole_arn = arn:aws:iam::123456789012:role/builder\nsource_profile = process\n"
    )
    done = build(tmp_path, AWS_REGION="eu-west-1", AWS_PROFILE=profile, AWS_CONFIG_FILE=str(tmp_path / "config"))
    assert done.returncode == 0 and "WARNING" not in done.stdout and not (tmp_path / "prompted").exists()


@pytest.mark.slow
def test_the_wheel_is_the_same_each_time(tmp_path: Path) -> None:
    wheels = []
    for _ in range(2):
        done = download([PACKER / "prepare"])
        assert done.returncode == 0, done.stdout + done.stderr
        wheels.append([path.read_bytes() for path in (ROOT / "build/ami").glob("zkboot-*.whl")])
    assert wheels[0] == wheels[1]
    assert len(wheels[0]) == 1
