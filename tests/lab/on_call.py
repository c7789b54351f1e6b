"""Types the manual's blocks on an operator's machine beside the light lab, with the credentials of this process's environment."""

import shlex
from collections.abc import Mapping
from typing import Any

import jmespath

from tests.lab.laptop import CLUSTER, CliResult, run_zkboot_cli
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks
from tests.lab.region import REGION
from zkboot.aws.session import get_shared_clients
from zkboot.cli.parser import parse_command_line
from zkboot.settings.keys import Aws


def type_block(page: str, marker: str, own_values: Mapping[str, str] | None = None) -> str:
    """Type the page's block that has this text, and return what it has printed. `own_values` replace the example's values."""
    (block,) = (block for block in code_blocks((CHECKOUT / "docs" / page).read_text(), "sh") if marker in block)
    printed = ""
    for line in block.splitlines():
        program, *words = shlex.split(line, comments=True)
        for example, value in {f"zkboot-{CLUSTER}": CLUSTER, **(own_values or {})}.items():
            words = [word.replace(example, value) for word in words]
        output = {"aws": _call_aws, "zkboot": _run_zkboot}[program](words)
        print(f"$ {line}\n{output}")
        printed += output
    return printed


def run_and_confirm(words: list[str], timeout: str = "5m") -> CliResult:
    """Run zkboot, and answer its question if it has one."""
    options = vars(parse_command_line(words))
    answers = [f"--confirm={CLUSTER}"] if "confirm" in options else []
    if "timeout" in options and options.get("wait", True):
        answers.append(f"--timeout={timeout}")
    return run_zkboot_cli(*words, *answers, cluster="")


def _run_zkboot(words: list[str]) -> str:
    result = run_and_confirm(words)
    assert result.code == 0, f"{words}: {result.out}{result.err}"
    return result.err + result.out


def _call_aws(words: list[str]) -> str:
    """Make the call that the AWS CLI makes for these words. That program may not be installed."""
    service, operation, *rest = words
    client = get_shared_clients(Aws("", region=REGION)).get_client(service.removesuffix("api"))
    shapes = client.meta.service_model.operation_model(operation.title().replace("-", "")).input_shape.members
    pairs = zip(rest, [*rest[1:], ""], strict=True)
    given = {flag.title().replace("-", ""): value for flag, value in pairs if flag.startswith("--") and flag != "--output"}
    query = given.pop("Query", "`[]`")
    answer = getattr(client, operation.replace("-", "_"))(**{name: _parse(shapes[name], text) for name, text in given.items()})
    return "".join("\t".join(map(str, row)) + "\n" for row in jmespath.search(query, answer))


def _parse(shape: Any, text: str) -> Any:
    match shape.type_name:
        case "boolean":
            return True
        case "integer":
            return int(text)
        case "list":
            return [text]
        case "structure":
            return {name: _parse(shape.members[name], value) for name, value in (pair.split("=") for pair in text.split(","))}
    return text
