#!/usr/bin/env bash
# Installs ZooKeeper in /opt/zookeeper, after checking that the tarball is the pinned one.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"
tarball=$IMAGE/ami/zookeeper.tar.gz
home=/opt/zookeeper-$ZOOKEEPER_VERSION

step "the tarball's SHA-512"
found=$(sha512sum "$tarball" | cut -d ' ' -f 1)
if [ "$found" != "$ZOOKEEPER_SHA512" ]; then
    echo "ZooKeeper's tarball is not the pinned one: zookeeper_sha512 is $ZOOKEEPER_SHA512, the tarball's SHA-512 is $found" >&2
    false
fi

if [ -e "$tarball.asc" ]; then
    step "the tarball's signature"
    if has gpg; then install_for_now; else install_for_now "$gpg_package"; fi
    bash "$IMAGE/provision/verify-signature" "$tarball" "$tarball.asc" "$IMAGE/ami/KEYS" "$ZOOKEEPER_KEY"
    remove_again
else
    echo "there is no signature: only the tarball's SHA-512 was checked"
fi

step "unpacking"
install --directory --mode=0755 "$home"
tar --extract --file="$tarball" --directory="$home" --strip-components=1 --no-same-owner --no-same-permissions
# Remove the documentation, and the scripts and configuration that would start and stop a server without zkboot.
rm -rf "${home:?}"/docs "${home:?}"/bin "${home:?}"/conf
install -D --mode=0644 --target-directory="$home/conf" "$IMAGE/logback.xml"
chmod -R u=rwX,go=rX "$home"
ln --symbolic --no-dereference --force "$(basename "$home")" /opt/zookeeper
test -e "/opt/zookeeper/lib/zookeeper-$ZOOKEEPER_VERSION.jar"

step "installing the tools"
install --mode=0755 "$IMAGE/files/zkCli.sh" /usr/local/bin/zkCli.sh
for tool in zkTxnLogToolkit zkSnapShotToolkit zkSnapshotComparer zkSnapshotRecursiveSummaryToolkit; do
    ln --symbolic --force zkCli.sh "/usr/local/bin/$tool.sh"
done
