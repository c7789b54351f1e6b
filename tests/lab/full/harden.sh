#!/usr/bin/env bash
# Makes a company's base image of a booted Debian 13. It runs in an instance of the lab, with http_proxy set.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive
content=/usr/share/xml/scap/ssg/content/ssg-debian13-ds.xml
profile=xccdf_org.ssgproject.content_profile_cis_level1_server
rule=xccdf_org.ssgproject.content_rule_

cloud-init status --wait >/dev/null || [ $? = 2 ]

echo "== OpenSCAP, with the CIS rules of Debian's next release: Debian 13's own package does not have them"
# The rules take a system with linux-base for a machine. Otherwise most of them would not apply to a container.
apt-get -qq update
apt-get -qq install --no-install-recommends openscap-scanner linux-base ufw chrony >/dev/null
next=/etc/apt/sources.list.d/next.sources
sed '/^$/,$d; s/^Suites: .*/Suites: forky/' /etc/apt/sources.list.d/debian.sources >$next
apt-get -qq update
(cd /tmp && apt-get -qq download ssg-debian/forky && dpkg --fsys-tarfile ssg-debian_*.deb | tar -x -C / ".$content")
rm $next /tmp/ssg-debian_*.deb
apt-get -qq update

echo "== the remedies of CIS level 1"
# Not AIDE, whose first run takes minutes. The firewall and the time service follow below.
skipped=()
for name in $(grep -oP "Rule [^>]*id=\"$rule\\K[^\"]*(aide|nftables|iptables|ufw|chrony|timesync|ntp)[^\"]*" $content | sort -u); do
    skipped+=(--skip-rule "$rule$name")
done
oscap xccdf eval --profile $profile "${skipped[@]}" --remediate $content >/tmp/remedies 2>&1 || [ $? = 2 ]
grep -aoP '^Result\s+\K\w+' /tmp/remedies | sort | uniq -c

echo "== noexec, a second volume, a firewall, another login user, time servers, an agent"
cat >/etc/systemd/system/noexec.service <<END
[Unit]
DefaultDependencies=no
Before=sysinit.target systemd-tmpfiles-setup.service cloud-init-local.service
[Service]
Type=oneshot
ExecStart=sh -ec 'mount --bind /var/tmp /var/tmp; for place in /tmp /var/tmp /dev/shm; do mount -o remount,bind,nodev,nosuid,noexec \$\$place; done'
[Install]
WantedBy=sysinit.target
END
# The hypervisor attaches a volume if the disk has this unit. In a container, systemd ignores the devices in /etc/fstab.
cat >/etc/systemd/system/var-log-audit.mount <<END
[Mount]
What=/dev/sdh
Where=/var/log/audit
Options=nodev,nosuid,noexec
[Install]
WantedBy=local-fs.target
END
printf '#!/bin/sh\nexec sleep infinity\n' >/usr/bin/amazon-ssm-agent
chmod 0755 /usr/bin/amazon-ssm-agent
printf '[Service]\nExecStart=/usr/bin/amazon-ssm-agent\n[Install]\nWantedBy=multi-user.target\n' >/etc/systemd/system/amazon-ssm-agent.service
systemctl --quiet enable noexec.service var-log-audit.mount amazon-ssm-agent.service ufw.service

sed -i '/^pool /d; /^sourcedir /d' /etc/chrony/chrony.conf
printf 'server time.company.lab iburst\nuser _chrony\n' >>/etc/chrony/chrony.conf
printf 'Defaults umask=0027\n' >/etc/sudoers.d/umask
chmod 0440 /etc/sudoers.d/umask
echo 'system_info: {default_user: {name: company}}' >/etc/cloud/cloud.cfg.d/96_company.cfg
userdel --remove admin 2>/dev/null

ufw default deny incoming
ufw default deny outgoing
ufw allow in 22/tcp
# The metadata service, the lab's proxy and the lab's AWS.
for port in 53 80/tcp 123/udp 443/tcp 3128/tcp "$AWS_PORT/tcp"; do ufw allow out "$port"; done
ufw logging off
sed -i 's/^ENABLED=.*/ENABLED=yes/' /etc/ufw/ufw.conf

apt-get clean
cloud-init clean --logs --seed --configs all
rm -rf /etc/ssh/ssh_host_* /etc/hostname /etc/sudoers.d/90-cloud-init-users /var/lib/apt/lists/*
: >/etc/machine-id
