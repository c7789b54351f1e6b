#!/usr/bin/env bash
# The operator's scripts that must run before the first download: a package mirror, a CA. They are in the variable `scripts_before`.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

if has cloud-init && booted; then
    step "waiting for cloud-init"
    # Exit code 2 means "done, with warnings". It only matters that no other program installs packages now.
    cloud-init status --wait >/dev/null || [ $? = 2 ] || {
        cloud-init status --long || true
        refuse "cloud-init failed in the base image (see above), and would fail on each instance: correct the base"
    }
fi
run_own_scripts "$IMAGE/before"
