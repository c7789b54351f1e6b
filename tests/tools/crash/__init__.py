"""`make crash`: zkboot is killed, or its machine loses power, right before and right after each named step, on real servers."""
