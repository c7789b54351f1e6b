"""The clients for AWS: S3, the secrets in SSM, CloudWatch Logs, Route 53, Auto Scaling, EC2 and the instance metadata."""
