"""The module terraform/copy in the lab's second account, applied by Terraform's real provider."""

import json
import shutil
from pathlib import Path
from typing import Any

from tests.lab.errors import LabError
from tests.lab.full.apply import PROVIDER_SETTINGS
from tests.lab.iam import ADMIN_SECRET, OTHER_ADMIN_KEY
from tests.lab.region import Region
from tests.lab.terraform import MODULE_DIR, Stack, terraform_environment

SOURCE = "./zkboot/terraform/copy"


class CopyBucketStack:
    """A stack that has only this module, in its own folder."""

    def __init__(self, region: Region, root: Path, name: str, aws_region: str) -> None:
        shutil.copytree(MODULE_DIR / "copy", root / SOURCE, ignore=shutil.ignore_patterns(".terraform*"), dirs_exist_ok=True)
        aws = {"AWS_ACCESS_KEY_ID": OTHER_ADMIN_KEY, "AWS_SECRET_ACCESS_KEY": ADMIN_SECRET, "AWS_EC2_METADATA_DISABLED": "true"}
        self._stack = Stack(
            root, {**terraform_environment(), **aws, "AWS_REGION": aws_region, "AWS_ENDPOINT_URL": region.endpoint}
        )
        self._module: dict[str, Any] = {"source": SOURCE, "name": name}
        self._write(writers={})
        if (done := self._stack.init()).returncode:
            raise LabError(f"terraform init failed:\n{done.stderr}")

    def apply(self, **arguments: Any) -> str:
        """Change these arguments of the module, run `terraform apply`, and return its output."""
        self._write(**arguments)
        return self._terraform_output("apply", "-auto-approve", "-input=false")

    def for_stacks(self) -> dict[str, Any]:
        """Return the module's outputs as arguments of a cluster's stack."""
        outputs = json.loads(self._terraform_output("output", "-json", "copies"))
        return {"settings": {"backup": outputs["backup"]}, "bucket_owners": outputs["bucket_owners"]}

    def _write(self, **arguments: Any) -> None:
        self._module |= arguments
        output = {"copies": {"value": "${module.copies}"}}
        stack = {"provider": {"aws": PROVIDER_SETTINGS}, "module": {"copies": self._module}, "output": output}
        (self._stack.folder / "main.tf.json").write_text(json.dumps(stack, indent=1))

    def _terraform_output(self, *arguments: str) -> str:
        done = self._stack.run(*arguments)
        if done.returncode:
            raise LabError(f"terraform {arguments[0]} failed ({done.returncode}):\n{done.stderr}")
        return done.stdout
