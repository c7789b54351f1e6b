# Functions for the provisioning scripts, which all read this file first. `step` names the next step. If a command fails, the error
# names the step and the command. What differs between distributions is in families/.
# shellcheck shell=bash
set -Eeuo pipefail
umask 022
trap 'echo "image: FAILED: $now (${BASH_SOURCE[0]##*/} line $LINENO: $BASH_COMMAND)" >&2' ERR

export LC_ALL=C.UTF-8 PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin
now="starting ${0##*/}"

step() {
    now=$1
    echo "== $now"
}

# End the build with a sentence that says what to do.
refuse() {
    echo "image: FAILED: $*" >&2
    exit 1
}

# Whether systemd runs. It does not in an emulator of another architecture.
booted() { [ -d /run/systemd/system ]; }

has() { command -v "$1" >/dev/null; }

# run_own_scripts FOLDER: run the operator's scripts in the order of their names.
run_own_scripts() {
    local script
    cd "$1"
    for script in *.sh; do
        [ -e "$script" ] || continue
        step "your script $script"
        require_unix_text "$script"
        run_as_first_line_says "$script"
    done
}

# require_unix_text SCRIPT: a shell takes a carriage return or a byte order mark for a part of a command, and may go on without it.
require_unix_text() {
    local text
    # The text ends at the first NUL, because an installer may have an archive behind its commands.
    LC_ALL=C IFS= read -r -d '' text <"$1" || true
    case $text in
    $'\xef\xbb\xbf'* | $'\xff\xfe'* | $'\xfe\xff'*)
        refuse "your script $1 begins with a byte order mark: save it as UTF-8 without that mark (BOM)"
        ;;
    *$'\r\n'* | *$'\r')
        refuse "your script $1 has Windows' line ends (CRLF, or CR): save it with LF, for example with dos2unix"
        ;;
    esac
}

# run_as_first_line_says SCRIPT: the kernel executes no file in a folder with noexec, so read the line `#!` as execve(2) does. All
# that follows the interpreter is one argument. A script without an interpreter is for bash.
run_as_first_line_says() {
    local first_line interpreter argument
    LC_ALL=C IFS= read -r first_line <"$1" || true
    [[ $first_line == '#!'* ]] || first_line=
    IFS=$' \t' read -r interpreter argument <<<"${first_line#'#!'}"
    if [ -z "$interpreter" ]; then
        bash "./$1"
    elif [ -f "$interpreter" ]; then
        "$interpreter" ${argument:+"$argument"} "./$1"
    else
        refuse "your script $1 names the interpreter $interpreter, which the builder does not have: correct the first line, or install it in an earlier script"
    fi
}

# install_for_now PACKAGE...: install packages that `remove_again` removes, with all that came with them.
install_for_now() {
    installed_before=$(list_packages | cut -f 1 | sort)
    [ $# = 0 ] || install_packages "$@"
}

remove_again() {
    local came
    mapfile -t came < <(list_packages | cut -f 1 | sort | comm -13 <(echo "$installed_before") -)
    [ ${#came[@]} = 0 ] || remove_packages "${came[@]}"
}

# The build installs the agent of Session Manager only if the base has none, and then leaves this file.
our_agent=/run/zkboot-agent

# Whether the agent is there only for Packer's connection.
agent_goes() { [ -e "$our_agent" ] && [ "$SESSION_MANAGER" != true ]; }

# shellcheck source=/dev/null
system=$(. /etc/os-release && echo "$ID-${VERSION_ID-} ${ID_LIKE-}")
case $system in
amzn-2023\ *) family=amazon ;;
*debian*) family=debian ;;
*) family= ;;
esac
# shellcheck source=families/debian.sh
[ -z "$family" ] || . "$IMAGE/provision/families/$family.sh"
