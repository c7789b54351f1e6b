"""The entry point of the `zkboot` command. `zkboot recover` tries the quick check first, before the slow imports."""

import gc
import sys


def main(argv: list[str] | None = None) -> int:
    """Run one command line, given without the program's name, and return the exit code."""
    arguments = sys.argv[1:] if argv is None else argv
    # Imported modules stay, so garbage collection during the imports only costs time. Long commands turn it on again.
    gc.disable()
    try:
        if "recover" in arguments and _passes_quick_check(arguments):
            return 0
        from zkboot.cli import parser

        return parser.run_command_line(arguments)
    except KeyboardInterrupt:  # during the imports: nothing was done
        return 130
    finally:
        gc.freeze()  # otherwise the interpreter would look through all modules once more at its end


def _passes_quick_check(arguments: list[str]) -> bool:
    from zkboot.loop import quick_check

    return quick_check.is_timer_run_on_healthy_node(arguments)


if __name__ == "__main__":
    raise SystemExit(main())
