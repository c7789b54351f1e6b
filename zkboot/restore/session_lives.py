"""Reads when sessions were opened and when they ended. That tells the run of a script from an application, which goes on."""

from collections.abc import Callable, Collection, Mapping
from math import inf
from typing import NamedTuple

from zkboot.stream.point_in_time import RestoreChain
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION, CREATE_SESSION
from zkboot.zookeeper.file_formats.transactions import decode_header

# A program that is killed, and `zkCli.sh` with one command, leave their session to expire. That takes up to 40 s by default.
MAX_EXPIRY_SECONDS = 60.0


class SessionLife(NamedTuple):
    """The times are in seconds since 1970, and infinite where the stream does not have them."""

    opened_at: float = -inf
    ended_at: float = inf

    def outlives(self, other: "SessionLife") -> bool:
        """Whether the other session has ended, and this one went on."""
        return self.ended_at > other.ended_at + MAX_EXPIRY_SECONDS


SessionLivesReader = Callable[[Collection[int]], Mapping[int, SessionLife]]


def read_session_lives(chain: RestoreChain, sessions: Collection[int]) -> dict[int, SessionLife]:
    """Return the life of each of these sessions. This reads the chain's whole stream. Raises DamagedData, UnknownFact."""
    lives = dict.fromkeys(sessions, SessionLife())
    kinds = [kind.to_bytes(4, signed=True) for kind in (CREATE_SESSION, CLOSE_SESSION)]
    for block in chain.stream.read_blocks(chain.spans):
        for header in map(decode_header, block.find_records_containing(kinds)):
            if header.session in lives and header.kind == CREATE_SESSION:
                lives[header.session] = SessionLife(header.time_ms / 1000)
            elif header.session in lives and header.kind == CLOSE_SESSION:
                lives[header.session] = lives[header.session]._replace(ended_at=header.time_ms / 1000)
    return lives
