#!/usr/bin/env bash
# Installs the files of packer/files/: units, and settings for the kernel, the network and the journal.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"
files=$IMAGE/files

step "units"
# None of them is enabled here. `zkboot timers` does that on an instance.
install -D --mode=0644 --target-directory=/etc/systemd/system "$files"/*.service "$files"/*.timer "$files"/*.path
install -D --mode=0755 --target-directory=/usr/local/sbin "$files/zkboot-volume" "$files/zkboot-root-volume"
install -D --mode=0644 "$files/volume.rules" /etc/udev/rules.d/90-zkboot-volume.rules
install -D --mode=0644 "$files/cloud-init-local.conf" /etc/systemd/system/cloud-init-local.service.d/90-zkboot.conf
install -D --mode=0644 "$files/cloud-final.conf" /etc/systemd/system/cloud-final.service.d/90-zkboot.conf
install -D --mode=0644 "$files/tmpfiles.conf" /etc/tmpfiles.d/zkboot.conf

step "kernel, journal, network"
install -D --mode=0644 "$files/sysctl.conf" /etc/sysctl.d/90-zkboot.conf
install -D --mode=0644 "$files/journald.conf" /etc/systemd/journald.conf.d/90-zkboot.conf
install -D --mode=0644 "$files/resolved.conf" /etc/systemd/resolved.conf.d/90-zkboot.conf

step "writing the image's versions"
install -D --mode=0644 --target-directory=/usr/share/doc/zkboot "$IMAGE/LICENSE" "$IMAGE/NOTICE"
install -D --mode=0644 --target-directory=/usr/share/zkboot "$files/image.openvex.json"
cat >/usr/share/zkboot/image <<END
ZKBOOT_VERSION=$ZKBOOT_VERSION
ZKBOOT_REVISION=$REVISION
ZOOKEEPER_VERSION=$ZOOKEEPER_VERSION
JAVA_VERSION=$JAVA_VERSION
BUILT=$(date +%s)
END
