"""The script with which bash and zsh complete commands and options."""

from collections.abc import Mapping, Sequence

ZSH_PREAMBLE = "autoload -U +X compinit bashcompinit; (( $+functions[compdef] )) || compinit; bashcompinit\n"
SCRIPT_TEMPLATE = """\
_zkboot() {{
    local word offers="{commands} --help"
    for word in "${{COMP_WORDS[@]:0:$COMP_CWORD}}"; do
        case $word in
{cases}
        esac
    done
    COMPREPLY=($(compgen -W "$offers" -- "${{COMP_WORDS[COMP_CWORD]}}"))
}}
complete -o default -F _zkboot zkboot"""


def render_completion_script(shell: str, words_by_command: Mapping[str, Sequence[str]]) -> str:
    """Return the completion script for the shell. `words_by_command` has the words that may follow each command."""
    cases = "\n".join(f'            {name}) offers="{" ".join(words)}"; break ;;' for name, words in words_by_command.items())
    return (ZSH_PREAMBLE if shell == "zsh" else "") + SCRIPT_TEMPLATE.format(commands=" ".join(words_by_command), cases=cases)
