# Debian and Ubuntu. Each file in this folder defines the same names.
# shellcheck shell=bash disable=SC2034
export DEBIAN_FRONTEND=noninteractive

package_type=deb
java_package=openjdk-${JAVA_VERSION-}-jre-headless
# amazon-ec2-utils makes links such as /dev/sdf to the EBS volumes, by which zkboot-volume knows them.
# cloud-guest-utils has growpart, which needs fdisk.
packages=(amazon-ec2-utils ca-certificates cloud-guest-utils curl e2fsprogs fdisk python3)
python=python3
venv_packages=(python3-venv)
gpg_package=gpg
chrony_conf=/etc/chrony/chrony.conf
chrony_unit=chrony.service
remove_agent="dpkg --purge amazon-ssm-agent"

# apt-get without questions and progress bars. It waits if another program holds apt's lock.
apt() {
    apt-get --yes --quiet --quiet --option DPkg::Lock::Timeout=300 --option Dpkg::Use-Pty=0 --option Dpkg::Options::=--force-confold "$@"
}

stop_updates() {
    systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer
    if booted; then
        systemctl --quiet stop apt-daily.timer apt-daily-upgrade.timer apt-daily.service apt-daily-upgrade.service unattended-upgrades.service || true
    fi
}

refresh_packages() { apt update --error-on=any; }

is_available() { apt install --simulate --no-install-recommends "$@" >/dev/null; }

upgrade_packages() {
    if grep --quiet '^ID=ubuntu$' /etc/os-release; then
        # Snaps update themselves. needrestart would restart services, ZooKeeper among them, whenever a package is installed on an instance.
        # With these two go metapackages such as ubuntu-server. The packages that came with those stay, because they are marked: among them
        # are cloud-init and the SSH server.
        list_packages | cut -f 1 | xargs apt-mark manual >/dev/null
        apt purge snapd needrestart
    fi
    apt purge unattended-upgrades
    apt full-upgrade
}

install_packages() { apt install --no-install-recommends "$@"; }

remove_packages() { apt purge "$@"; }

# One line for each installed package, with tabs: name, version, architecture, source package.
list_packages() {
    dpkg-query --show --showformat='${db:Status-Status}\t${Package}\t${Version}\t${Architecture}\t${source:Package}@${source:Version}\n' |
        sed --quiet 's/^installed\t//p'
}

remove_unused_packages() { apt autopurge; }

remove_package_caches() {
    apt clean
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/cache/debconf/*-old /var/lib/dpkg/*-old /var/backups/*
}

# Install the agent of Session Manager from AGENT_URL. Ubuntu has it as a snap, which updates itself, and is ready only after a while.
install_agent() {
    local file
    file=$(mktemp --suffix=.deb)
    chmod 0644 "$file" # apt reads it as another user
    local download=(curl --fail --silent --show-error --location --connect-timeout 20 --max-time 300 --retry 5 --retry-max-time 300
        --output "$file" "$AGENT_URL")
    if command -v snap >/dev/null; then
        snap wait system seed.loaded
        snap remove --purge amazon-ssm-agent
    fi
    # A proxy may lead only to the package archive, while the subnet has an endpoint for S3.
    "${download[@]}" || { [ -n "${https_proxy-}" ] && "${download[@]}" --noproxy '*'; }
    apt install "$file"
    rm "$file"
}
