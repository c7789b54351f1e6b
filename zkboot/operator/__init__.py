"""The operator's commands that change the whole cluster: reseed, create, and the renewal of the CAs."""
