"""Operating a cluster from another machine: it reads through AWS's APIs and the bucket, and acts through SSM Run Command."""
