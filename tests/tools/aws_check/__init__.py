"""The proof in a real AWS account, `make aws-check`. In the lab it runs with the same code, through the endpoints' variables."""
