# What zkboot needs of a system. The build checks it before it installs anything, and again after the operator's scripts.
# shellcheck shell=bash

expect_system() {
    local version place options
    version=$(systemctl --version 2>/dev/null | sed --quiet '1s/^systemd \([0-9]*\).*/\1/p') || true
    [ "${version:-0}" -ge 252 ] || refuse "zkboot needs systemd 252 or newer, and this system has ${version:-none}: use a newer base"
    if ! has cloud-init || [ -e /etc/cloud/cloud-init.disabled ]; then
        refuse "cloud-init is missing or disabled, but it gives each instance its settings: install it, and remove /etc/cloud/cloud-init.disabled"
    fi
    for place in /opt /usr/local /var/lib/cloud; do
        mkdir --parents "$place"
        options=$(findmnt --noheadings --output OPTIONS --target "$place" | tail --lines=1)
        if [[ ,$options, == *,noexec,* ]]; then
            refuse "$place is mounted with noexec, but each instance runs programs from there: remove this option"
        fi
    done
    for place in /dev/{sd,xvd}{f,g}; do
        if [ -b "$place" ] && [ -n "$(lsblk --noheadings --output MOUNTPOINT "$place" 2>/dev/null)" ]; then
            refuse "the base uses a volume as $place, where the stack attaches ZooKeeper's volume: give it another name than sdf or sdg"
        fi
    done
    expect_open_ports
}

# zkboot opens its ports in ufw and firewalld at boot. It does not change rules of nftables or iptables that somebody wrote.
expect_open_ports() {
    local code=0
    [ "$CHECK_FIREWALL" = true ] || return 0
    if grep --quiet --no-messages '^ENABLED=yes' /etc/ufw/ufw.conf || systemctl --quiet is-enabled firewalld.service 2>/dev/null; then
        return 0
    fi
    python3 "$IMAGE/provision/try_ports.py" || code=$? # cloud-init needs python3 too
    [ $code != 3 ] || refuse "no member would reach another through the host firewall (see above): allow these ports in the base or" \
        "in scripts_before. If your members use other ports, set check_firewall = false"
    [ $code = 0 ] || echo "WARNING: it is unknown whether the host firewall lets members reach each other (see above)"
}
