"""Each alarm from its cause to its end: a real trouble, the members' metrics, the mail, the manual's section, and the cure."""
