#!/usr/bin/env bash
# Makes an archive of the Java classes that a server loads. With it a server starts in about two thirds of the time.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

step "running servers, with zkboot's own arguments"
archive=/opt/zookeeper/zookeeper.jsa
PYTHONPATH=$IMAGE PYTHONDONTWRITEBYTECODE=1 timeout 15m /opt/zkboot/bin/python "$IMAGE/provision/class-archive.py" "$archive" || {
    rm --force "$archive"
    echo "WARNING: this image has no class archive. Its servers work without one, but start more slowly."
}
