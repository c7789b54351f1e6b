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

# The rules of a firewall that run now, and those that the next boot loads.
firewall_rules() {
    local unit file
    ! has nft || nft list ruleset 2>/dev/null || true
    ! has iptables-save || iptables-save 2>/dev/null || true
    while read -r unit file; do
        if [ -e "$file" ] && systemctl --quiet is-enabled "$unit" 2>/dev/null; then
            grep --invert-match '^\s*#' "$file" || true
        fi
    done <<END
nftables.service /etc/nftables.conf
nftables.service /etc/sysconfig/nftables.conf
netfilter-persistent.service /etc/iptables/rules.v4
iptables.service /etc/sysconfig/iptables
END
}

# zkboot opens its ports in ufw and firewalld at boot. It does not change rules of nftables or iptables that somebody wrote.
expect_open_ports() {
    local rules port missing=()
    [ "$CHECK_FIREWALL" = true ] || return 0
    if grep --quiet --no-messages '^ENABLED=yes' /etc/ufw/ufw.conf || systemctl --quiet is-enabled firewalld.service 2>/dev/null; then
        return 0
    fi
    rules=$(firewall_rules)
    grep --quiet --extended-regexp 'hook input .*policy drop|^:INPUT DROP|^-A INPUT -j (DROP|REJECT)' <<<"$rules" || return 0
    # A rule may let a whole network in.
    ! grep --quiet --extended-regexp '^\s*ip saddr [0-9./]+ (counter[a-z0-9 ]* )?accept|^-A INPUT -s [0-9./]+ -j ACCEPT' <<<"$rules" || return 0
    for port in 2181 2888 3888; do
        grep --quiet --word-regexp "$port" <<<"$rules" || missing+=("$port")
    done
    [ ${#missing[@]} = 0 ] || refuse "the host firewall (nftables or iptables) drops incoming connections, and no rule names the TCP ports" \
        "${missing[*]}, so no member would reach another: allow them in the base or in scripts_before." \
        "If other rules let ZooKeeper's ports in, set check_firewall = false"
}
