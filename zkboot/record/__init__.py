"""This package reads and writes the cluster record and the nodes' reports in S3."""
