"""Two builds from the same inputs have the same files."""

import shutil
from pathlib import Path

import pytest

from tests.image.compare import image_differences
from tests.image.conftest import mounted
from tests.lab.full import base
from tests.lab.full.image import build, source_image
from tests.lab.programs import require_program


@pytest.mark.long
def test_a_second_build_holds_the_same_files(image: Path, tmp_path: Path) -> None:
    require_program("packer")
    source = source_image(base.DEFAULT_BASE, print)
    own = tmp_path / "provision"  # the name of a folder of the image's own
    own.mkdir()
    (own / "10-ours.sh").write_text("install -D beside.key /home/ops/.ssh/authorized_keys\n")
    (own / "beside.key").write_text("a key\n")
    build(source, tmp_path, print, "-var", f"scripts={own}")
    assert (tmp_path / "disk/home/ops/.ssh/authorized_keys").read_text() == "a key\n"
    shutil.rmtree(tmp_path / "disk/home/ops")  # all else is the same
    with mounted((*source.layers, tmp_path / "disk")) as second:
        assert image_differences(image, second) == []
