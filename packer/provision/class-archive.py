"""Makes the class-data archive of the image: class-archive.py ARCHIVE

The JVM uses an archive only with the same class path that the archive was made with. So the arguments come from zkboot itself.
"""

import shutil
import sys
import tempfile
from pathlib import Path

import class_archive

from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.zookeeper.process import jvm

MEMORY = 1024**3  # bytes; the archive does not depend on the heap

with tempfile.TemporaryDirectory() as name:
    folder = Path(name)
    settings = Settings(
        cluster="image",
        aws=Aws(bucket="image"),
        node=Node(conf_dir=name, run_dir=name, service="process"),
        zookeeper=Zookeeper(shared_archive=""),
    )
    try:
        shutil.copyfile(class_archive.train(folder, jvm.build_arguments(settings, MEMORY)), sys.argv[1])
    except class_archive.ArchiveError as error:
        sys.exit(str(error))
