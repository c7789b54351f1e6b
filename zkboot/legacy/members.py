"""The former names of the methods and fields of kept classes. Each is an alias of the present name."""

from types import ModuleType

# Each line has the present module, the present class, and its renamed members as FORMER=PRESENT.
TABLE = """\
"""
_LINES = TABLE.splitlines()


class Alias:
    """A class attribute that reads and writes another attribute."""

    def __init__(self, present_name: str) -> None:
        self.present_name = present_name

    def __get__(self, instance: object, owner: type) -> object:
        return getattr(owner if instance is None else instance, self.present_name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.present_name, value)


def add_aliases(module: ModuleType) -> None:
    """Give the kept classes of a module their former members."""
    prefix = module.__name__.removeprefix("zkboot.") + " "
    for _, class_name, *pairs in (line.split() for line in _LINES if line.startswith(prefix)):
        for pair in pairs:
            former_name, present_name = pair.split("=")
            setattr(getattr(module, class_name), former_name, Alias(present_name))
