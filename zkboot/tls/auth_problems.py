"""Finds out why a member's server does not accept exactly the logins that the operator has configured.

The quick check of each minute uses this module, so the module imports nothing slow.
"""

import os
from contextlib import suppress

from zkboot import files
from zkboot.settings import sasl_properties
from zkboot.settings.keys import Settings
from zkboot.zookeeper.config import tls_files

RESTART_ADVICE = "; run `zkboot restart`"  # `status` leaves this advice out while a restart is under way
SECRET_FAILURE_FILE = "secret-failure"  # in node.run_dir


def save_secret_failure(settings: Settings, failure: str) -> None:
    """Store why this member cannot use a secret. An empty `failure` clears the stored reason.

    A write error is ignored, because the log has the failure in any case.
    """
    path = f"{settings.node.run_dir}/{SECRET_FAILURE_FILE}"
    with suppress(OSError):
        if not failure:
            os.unlink(path)
        elif files.read_text(path) != failure:
            files.write_atomically(path, failure)


def read_secret_failure(settings: Settings) -> str:
    """Return why this member could not use a secret when it last tried, or "" if it could. Raises OSError."""
    return files.read_text(f"{settings.node.run_dir}/{SECRET_FAILURE_FILE}") or ""


def find_auth_problem(settings: Settings) -> str:
    """Return the first problem with this member's authentication, together with advice, or "". Raises OSError."""
    return read_secret_failure(settings) or _detect_unloaded_sasl_users(settings) or _detect_unusable_jaas_file(settings)


def _detect_unloaded_sasl_users(settings: Settings) -> str:
    """Return a problem if the JAAS file has changed since the server started, or "".

    A server reads its JAAS file only at its start. zkboot writes the JVM's arguments right before each start, so the time of that
    file is the time of the start.
    """
    jaas_path = sasl_properties.get_managed_jaas_path(settings)
    if not jaas_path:
        return ""
    with suppress(FileNotFoundError):
        if os.stat(jaas_path).st_mtime_ns > os.stat(f"{settings.node.run_dir}/java.arguments").st_mtime_ns:
            parameter = sasl_properties.build_users_parameter_name(settings.cluster)
            return f"the parameter {parameter} has changed, and the server still accepts the former users{RESTART_ADVICE}"
    return ""


def _detect_unusable_jaas_file(settings: Settings) -> str:
    """Return why no SASL login can work with the operator's JAAS file, or "".

    ZooKeeper starts with such a file, and then refuses every SASL login.
    """
    zookeeper = settings.zookeeper
    path = sasl_properties.find_operator_jaas_path(zookeeper)
    if zookeeper.sasl == "on" and sasl_properties.read_operator_jaas_section(zookeeper) == "":
        section = sasl_properties.get_jaas_section_name(zookeeper)
        return f"no SASL login can work, because {path} has no section {section}; add that section to the file"
    if not sasl_properties.has_operator_passwords(zookeeper):
        return ""
    installed = tls_files.read_state(settings.node.conf_dir)
    fips_is_off = (
        (installed and installed.level)
        or "fips-mode" in sasl_properties.build_properties(settings)
        or sasl_properties.get_configured_property(zookeeper, "fips-mode").lower() == "false"
    )
    if not fips_is_off:
        return (
            f"no SASL login can work, because ZooKeeper's FIPS mode refuses the passwords in {path};"
            ' set "fips-mode" = false in zookeeper.extra'
        )
    return ""
