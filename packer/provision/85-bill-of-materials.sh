#!/usr/bin/env bash
# Lists the software of the image, with that of the operator's scripts, in CycloneDX's format.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

step "writing the bill of materials"
gone=
! agent_goes || gone=amazon-ssm-agent
list_packages | sed "/^$gone\t/d" | PYTHONDONTWRITEBYTECODE=1 /opt/zkboot/bin/python "$IMAGE/provision/bill_of_materials.py" \
    "$package_type" /opt/zookeeper/lib >/usr/share/zkboot/image.cdx.json
