"""The cluster's record and the nodes' reports in S3."""
