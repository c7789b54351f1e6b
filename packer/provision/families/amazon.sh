# Amazon Linux 2023, written from its user guide and its lists of packages. Each file in this folder defines the same names.
# shellcheck shell=bash disable=SC2034

package_type=rpm
java_package=java-${JAVA_VERSION-}-amazon-corretto-headless
# ec2-utils makes links such as /dev/sdf to the EBS volumes. curl is there as curl-minimal, with which the package curl conflicts.
packages=(ca-certificates cloud-utils-growpart e2fsprogs ec2-utils openssl python3.12 tar)
python=python3.12 # python3 is 3.9, and must stay so
venv_packages=()
gpg_package=gnupg2-minimal
chrony_conf=/etc/chrony.conf
chrony_unit=chronyd.service
remove_agent="rpm --erase amazon-ssm-agent"

# dnf without questions. It does not wait for rpm's lock, which the SSM agent takes when it updates itself after the first boot.
dnf() {
    local pause once=(command dnf --assumeyes --quiet --setopt=install_weak_deps=False "$@")
    for pause in 5 15 30 60; do
        "${once[@]}" && return
        echo "dnf $1 has failed, and is tried again in $pause seconds" >&2
        sleep $pause
    done
    "${once[@]}"
}

stop_updates() {
    local timers=(dnf-automatic.timer dnf-automatic-install.timer dnf-makecache.timer)
    systemctl --quiet stop "${timers[@]}" 2>/dev/null || true
    systemctl --quiet mask "${timers[@]}"
}

refresh_packages() { dnf makecache --refresh --setopt='*.skip_if_unavailable=False'; }

is_available() {
    local name
    for name in "$@"; do dnf list "$name" >/dev/null || return; done
}

# An image of Amazon Linux is locked to the packages of its own release. If the base names a release, that one stays.
upgrade_packages() {
    if [ -s /etc/dnf/vars/releasever ]; then dnf upgrade; else dnf upgrade --releasever=latest; fi
}

install_packages() { dnf install "$@"; }

remove_packages() { dnf remove --setopt=clean_requirements_on_remove=False "$@"; }

# One line for each installed package, with tabs: name, version, architecture, source package.
list_packages() {
    rpm --query --all --queryformat '%{NAME}\t%{EVR}\t%{ARCH}\t%{SOURCERPM}\n' | sed '/^gpg-pubkey\t/d'
}

# dnf does not know which packages of a base are unused: many were installed only as the dependencies of a group.
remove_unused_packages() { :; }

remove_package_caches() {
    dnf clean all
    rm -rf /var/cache/dnf/*
}

install_agent() {
    dnf install amazon-ssm-agent
    systemctl enable --now amazon-ssm-agent.service
}
