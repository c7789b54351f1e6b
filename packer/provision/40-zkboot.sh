#!/usr/bin/env bash
# Installs zkboot in its own virtual environment, /opt/zkboot, from wheels that the build has brought. Nothing is downloaded.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"
home=/opt/zkboot
pip=("$home/bin/python" -m pip --quiet --disable-pip-version-check --no-input install --no-cache-dir --no-compile --no-index)

step "creating a virtual environment"
install_for_now "${venv_packages[@]}"
"$python" -m venv "$home"

step "installing zkboot's dependencies, and checking their hashes"
"${pip[@]}" --require-hashes --find-links "$IMAGE/ami/wheels" --requirement "$IMAGE/ami/node.txt"

step "installing zkboot $ZKBOOT_VERSION"
"${pip[@]}" --no-deps --find-links "$IMAGE/ami" "zkboot==$ZKBOOT_VERSION"

step "removing what only the installation needed"
"$home/bin/python" -m pip --quiet uninstall --yes pip
remove_again
rm -f "$home"/bin/[Aa]ctivate*

step "compiling byte code"
# zkboot cannot write it later, because the units mount /opt read-only. Without time stamps, the same sources give the same bytes.
find "$home" -name __pycache__ -prune -exec rm -rf {} +
"$home/bin/python" -m compileall -q --invalidation-mode unchecked-hash "$home/lib"

step "installing the commands"
for command in zkboot zk-bootstrap zk-recovery; do
    ln --symbolic --force "$home/bin/$command" "/usr/local/bin/$command"
done
zkboot version
