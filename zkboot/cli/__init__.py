"""The command line: the definitions of the commands, their parser and their output."""
