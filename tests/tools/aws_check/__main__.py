"""The proof in your own AWS account: `python -m tests.tools.aws_check`. `make aws-check` and `make aws-clean` use this program.

Exit codes: 0 every story that the account allows ended well (or nothing is left), 1 otherwise, 130 interrupted.
"""

import argparse
import re
import shlex
import sys

from botocore.exceptions import BotoCoreError, ClientError

from packer.login import from_login
from tests.tools.aws_check.errors import CheckError

INTERRUPTED = 130
DISTRIBUTIONS = ("debian", "debian-12", "ubuntu", "amazon")  # those of Packer's template


def tags(text: str) -> dict[str, str]:
    found = {}
    for pair in text.split(","):
        key, equals, value = (part.strip() for part in pair.partition("="))
        if not key or not equals:
            raise argparse.ArgumentTypeError(f'{pair!r} is not KEY=VALUE: write TAGS="Team=data,Cost Center=42"')
        if key.lower().startswith(("aws:", "zkboot:")):
            raise argparse.ArgumentTypeError(f"{key!r} is reserved: a key must not begin with aws: or zkboot:")
        found[key] = value
    return found


def boundary(text: str) -> str:
    if not re.fullmatch(r"arn:[a-z-]+:iam::(\d{12}|aws):policy/\S+", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a policy's ARN: write BOUNDARY=arn:aws:iam::123456789012:policy/NAME")
    return text


def base(text: str) -> list[str]:
    """Return Packer's arguments for a distribution, an image of a company, or both."""
    chosen = {}
    for word in (part.strip() for part in text.split(",")):
        name = "distribution" if word in DISTRIBUTIONS else "source_ami" if re.fullmatch("ami-[0-9a-f]{8,17}", word) else ""
        if not name or name in chosen:
            raise argparse.ArgumentTypeError(
                f"{text!r} is no base: name one of {', '.join(DISTRIBUTIONS)}, an image's id, or both: BASE=amazon,ami-…"
            )
        chosen[name] = word
    return [f"-var={name}={word}" for name, word in chosen.items()]


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.aws_check", description="An ensemble in your own AWS account, tested and removed."
    )
    parser.add_argument("--clean", action="store_true", help="only show what earlier checks left in this region, and remove it")
    parser.add_argument("--yes", action="store_true", help="ask no question")
    parser.add_argument("--only", default="", help="these stories alone, by name, with commas")
    image = parser.add_mutually_exclusive_group()
    image.add_argument("--ami", default="", help="an image that has Session Manager's agent; without it, one is built")
    image.add_argument(
        "--base", type=base, default=[], help="what to build from: a distribution, an image, or both: amazon,ami-…"
    )
    parser.add_argument("--type", default="t3.small", help="the type of all instances (t3.small)")
    parser.add_argument("--tags", type=tags, default={}, help="more tags for all that is made: KEY=VALUE, with commas")
    parser.add_argument("--boundary", type=boundary, help="the ARN of the permissions boundary for all roles")
    parser.add_argument(
        "--packer", action="append", type=shlex.split, default=[], help="more arguments for Packer; may be given again"
    )
    options = parser.parse_args()

    from tests.lab import interrupts
    from tests.tools.aws_check.check import Asked, check, clean

    interrupts.catch()
    try:
        with from_login():
            if options.clean:
                return 0 if clean(options.yes) else 1
            packer = [argument for given in (options.base, *options.packer) for argument in given]
            asked = Asked(options.only, options.ami, options.type, packer, options.yes, options.tags, options.boundary)
            return 0 if check(asked) else 1
    except (CheckError, BotoCoreError, ClientError) as error:
        print(error, file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("\nInterrupted.", file=sys.stderr)
        return INTERRUPTED


if __name__ == "__main__":
    sys.exit(main())
