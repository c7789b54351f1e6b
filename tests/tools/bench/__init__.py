"""`make bench`: the figures, compared with doing the same by hand on the same machine in the same run.

No test asserts a figure.
"""
