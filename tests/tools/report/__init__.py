"""What the long runs share: they keep their results, and continue as long as the code is the same."""
