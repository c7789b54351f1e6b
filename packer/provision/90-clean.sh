#!/usr/bin/env bash
# Removes all traces of the build: keys, the ids of this machine, logs, and lists of packages.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

step "removing the lists of packages"
remove_package_caches

if booted; then
    step "stopping services that would write files at the shutdown"
    systemctl --quiet stop systemd-random-seed.service
    systemctl --quiet stop "$chrony_unit" wtmpdb-update-boot.service 2>/dev/null || true
    journalctl --relinquish-var
    if has amazon-ssm-agent; then
        # This session may run through the agent, so the agent ends last. If it stays in the image, it forgets this machine's id.
        end="systemctl stop amazon-ssm-agent; rm -rf /var/lib/amazon/ssm /var/log/amazon/ssm"
        ! agent_goes || end="$remove_agent; rm -rf /var/lib/amazon/ssm /var/log/amazon/ssm"
        systemd-run --quiet --remain-after-exit --property="ExecStop=/bin/sh -c '$end'" true
    fi
fi

step "removing cloud-init's state"
if [[ $(cloud-init clean --help) == *--configs* ]]; then
    cloud-init clean --logs --seed --configs all
else
    cloud-init clean --logs --seed
    rm -f /etc/netplan/50-cloud-init.yaml /etc/network/interfaces.d/50-cloud-init /etc/systemd/network/10-cloud-init-*.network
fi
rm -rf /var/lib/cloud/*

step "removing the machine's identity"
rm -f /etc/ssh/ssh_host_* /etc/hostname /var/lib/dbus/machine-id /var/lib/systemd/random-seed /var/lib/systemd/credential.secret
# Empty instead of missing: systemd then writes a new id at the next boot, without treating it as the first boot of a new system.
: >/etc/machine-id

step "removing keys, histories and caches"
for home in /root /home/*; do
    rm -rf "$home"/.cache "$home"/.bash_history "$home"/.python_history "$home"/.lesshst "$home"/.wget-hsts \
        "$home"/.sudo_as_admin_successful
done
# These two have Packer's key. Other users keep the keys that the operator's scripts or image gave them.
rm -rf /root/.ssh "$(getent passwd "$SUDO_USER" | cut -d : -f 6)/.ssh"
# cloud-init writes this file again on each instance.
rm -f /etc/sudoers.d/90-cloud-init-users
rm -f /etc/passwd- /etc/group- /etc/shadow- /etc/gshadow- /etc/subuid- /etc/subgid-
rm -rf /var/cache/ldconfig/aux-cache /var/cache/man/* /var/lib/systemd/timers/* /var/lib/chrony/* /var/lib/dhcp/* \
    /var/lib/wtmpdb/* /var/lib/lastlog/* /var/lib/sudo/lectured

step "removing logs"
find /var/log -type f -delete
rm -rf /var/log/journal/* /var/log/unattended-upgrades /var/log/zookeeper

step "removing temporary files"
rm -rf "$IMAGE" /var/tmp/* /var/tmp/.[!.]*
sync
