"""Parts of zkboot on real ZooKeeper servers, and against the emulated AWS."""
