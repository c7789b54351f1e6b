"""Generated lives of a cluster, in which an oracle judges each answer about the past. README.md explains them."""
