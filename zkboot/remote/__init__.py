"""The operation of a cluster from another machine: reads go to AWS's APIs and the bucket, commands through Run Command."""
