#!/usr/bin/env bash
# Installs the distribution's packages, with all updates.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

step "upgrades"
upgrade_packages

step "packages"
install_packages "$java_package" "${packages[@]}"

if [ "$SESSION_MANAGER" = true ]; then
    step "the agent of Session Manager"
    has amazon-ssm-agent || install_agent
    systemctl --quiet enable amazon-ssm-agent.service
fi
