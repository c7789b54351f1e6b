#!/usr/bin/env bash
# Ends the build at once if zkboot cannot run on this base, and says why.
# shellcheck source=common.sh
. "$IMAGE/provision/common.sh"
# shellcheck source=checks.sh
. "$IMAGE/provision/checks.sh"

step "checking the base: ${system%% *}"
[ -n "$family" ] || refuse "the base is ${system%% *}: use Debian, Ubuntu or Amazon Linux 2023"
expect_system
if taken=$(getent passwd zookeeper 480 || getent group zookeeper 480) || [ -n "$taken" ]; then
    refuse "the base has a user or group with the name zookeeper or the id 480 (${taken%%:*}), which zkboot needs: remove it in scripts_before"
fi
if has "$python" && ! "$python" -c 'import sys; sys.exit(not (3, 11) <= sys.version_info[:2] <= (3, 13))'; then
    refuse "zkboot needs Python 3.11 to 3.13, and the base has $("$python" --version): use another base"
fi

step "switching automatic upgrades off"
# Otherwise a server could restart at a time that nobody chose. To patch, build a new image (packer/README.md).
stop_updates

step "checking the package archive"
refresh_packages ||
    refuse "the builder cannot read its package archive (see above): give it a route, set http_proxy, or name a mirror in scripts_before"
is_available "$java_package" ||
    refuse "${system%% *} has no package $java_package: set distribution to that of the base, or set java_version"
is_available "${packages[@]}" "${venv_packages[@]}" || refuse "the package archive lacks a package (see above): add it to your mirror"
