"""A `credential_process` that keeps the answer of a slow one: cache_credentials.py FILE COMMAND…

The credentials of `aws login` last 15 minutes at most. boto3 takes that for "about to expire", and asks again before each call.
The AWS CLI needs seconds to start, so it is asked only when it would renew them.
"""

import json
import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta

RENEW_BEFORE = timedelta(minutes=4)  # the AWS CLI renews them in their last five minutes


def read_fresh_credentials(path: str) -> str | None:
    """Return the cached answer, or None if there is none, or if it does not say that it lasts long enough."""
    try:
        with open(path, encoding="utf-8") as file:
            answer = file.read()
        expiration = datetime.fromisoformat(json.loads(answer)["Expiration"])
    except (OSError, ValueError, KeyError):
        return None
    return answer if expiration - datetime.now(UTC) > RENEW_BEFORE else None


def main(path: str, command: list[str]) -> int:
    answer = read_fresh_credentials(path)
    if answer is None:
        done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
        if done.returncode:
            return done.returncode
        answer = done.stdout
        draft = f"{path}.{os.getpid()}"  # other processes read the file meanwhile
        with open(draft, "w", encoding="utf-8") as file:
            file.write(answer)
        os.replace(draft, path)
    print(answer, end="")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
