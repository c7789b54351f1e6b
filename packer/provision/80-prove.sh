#!/usr/bin/env bash
# Proves the image after the operator's scripts: a server starts as on an instance, and a client writes and reads.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"
# shellcheck source=checks.sh
. "$IMAGE/provision/checks.sh"

step "removing unused packages"
remove_unused_packages

step "checking the system again"
expect_system
zkboot version >/dev/null

step "starting a server, writing and reading"
PYTHONDONTWRITEBYTECODE=1 /opt/zkboot/bin/python "$IMAGE/provision/prove.py" ||
    refuse "ZooKeeper does not work in this image (see above), so no image is made: look for the cause in your scripts or in the base"
