"""Says which of the Terraform module's IAM policies a command needs on an operator's machine. Each includes the one before it."""

from argparse import Namespace

from zkboot.cli.command import Command, SsmDocument

VIEWER, OPERATOR, RESCUER = "viewer", "operator", "rescuer"
# For the commands that are not sent to a member. All others read the data of znodes, or change keys, data or instances.
POLICY_BY_LOCAL_COMMAND = {
    **dict.fromkeys(("status", "clusters", "logs", "backups"), VIEWER),
    **dict.fromkeys(("pause", "resume", "restart"), OPERATOR),
    "cleanup": "",
}


def find_required_policy(definition: Command, options: Namespace) -> str:
    """Return the name of the smallest policy that allows this command line, or "" if only an administrator may run it."""
    if definition.on_member and definition.on_member.applies_to(options):
        return RESCUER if definition.on_member.document is SsmDocument.RESCUE else OPERATOR
    if definition.name == "client" and options.task == "list":
        return VIEWER
    if definition.name == "restart" and options.new_password:
        return RESCUER
    return POLICY_BY_LOCAL_COMMAND.get(definition.name, RESCUER)
