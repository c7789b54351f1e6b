#!/usr/bin/env bash
# The operator's own scripts: agents, certificates, hardening. Packer uploads them from the folder in its variable `scripts`.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

run_own_scripts "$IMAGE/own"
