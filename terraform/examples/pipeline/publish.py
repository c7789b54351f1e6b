"""Writes the id of each image of Packer's last run into the SSM parameter /zkboot-image/ARCHITECTURE of the image's region."""

import argparse
import json
import sys
from pathlib import Path

import boto3
from botocore.exceptions import BotoCoreError, ClientError


def images(manifest: Path) -> list[tuple[str, str, str]]:
    """The parameter's name, the region and the id of each image."""
    told = json.loads(manifest.read_text(encoding="utf-8"))
    return [
        (f"/zkboot-image/{build['custom_data']['architecture']}", region, image)
        for build in told["builds"]
        if build["packer_run_uuid"] == told["last_run_uuid"]
        for region, image in (artifact.split(":") for artifact in build["artifact_id"].split(","))
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("manifest", type=Path, help="the file that `make ami` writes: build/ami.json")
    manifest = parser.parse_args().manifest
    try:
        found = images(manifest)
    except (OSError, ValueError, LookupError, TypeError) as error:
        sys.exit(f"{manifest} cannot be read as Packer's manifest ({error}): run `make ami` first")
    if not found:
        sys.exit(f"{manifest} names no image of the last build: run `make ami` again")
    for name, region, image in found:
        try:
            written = boto3.client("ssm", region).put_parameter(Name=name, Value=image, Type="String", Overwrite=True)
        except (BotoCoreError, ClientError) as error:
            sys.exit(f"{name} in {region} was not written: {error}")
        print(f"{region} {name}:{written['Version']} {image}")


if __name__ == "__main__":
    main()
