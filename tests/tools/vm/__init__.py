"""`make vm`: the stories that only a machine with its own kernel can show."""
