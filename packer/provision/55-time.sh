#!/usr/bin/env bash
# Lets chrony take the time from AWS, unless the operator keeps the base's own time service.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"

if [ "$KEEP_TIME_SERVICE" = true ]; then
    step "keeping the base's time service"
    exit
fi

step "the time service"
servers=$(grep --recursive --no-filename --no-messages --extended-regexp '^(server |pool |NTP=.)' /etc/chrony* /etc/systemd/timesyncd.conf* || true)
if [ -n "$servers" ]; then
    echo "AWS's time service replaces the base's time servers. To keep these, set keep_time_service = true:"
    echo "$servers"
fi
install_packages chrony
install -D --mode=0644 "$IMAGE/files/chrony.conf" "$chrony_conf"
systemctl --quiet enable "$chrony_unit"
