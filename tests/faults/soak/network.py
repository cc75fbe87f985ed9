"""Gives each server a network namespace on one switch, and cuts links in the same way as src/network.rs.

All hosts have static ARP entries. A wrong entry silently drops the packets of one direction.
"""

import itertools
from pathlib import Path

from launcher import Process, command

CLIENTS_ADDRESS = "10.77.0.254"
UNUSED_MAC = "02:77:00:00:ff:ff"


class Network:
    def __init__(self, names: list[str], directory: Path) -> None:
        assert not command("ip", "-oneline", "address"), "not in a new network namespace; use tests/faults/soak/run"
        self._numbers = {name: number for number, name in enumerate(names, 1)}
        self._holders: dict[str, Process] = {}  # Each keeps a namespace until its standard input closes.
        _ip("link set lo up")
        _ip(f"link add switch address {_mac(254)} type bridge")
        _ip(f"address add {CLIENTS_ADDRESS}/24 dev switch")
        _ip("link set switch up")
        for name in names:
            self._add_host(name, directory)
        for source, target in itertools.permutations(names, 2):
            self.connect(source, target)

    def _add_host(self, name: str, directory: Path) -> None:
        holder = Process(["unshare", "--net", "sh", "-c", "echo created; exec cat"], directory / f"{name}-network.log")
        holder.await_line("created")
        self._holders[name] = holder
        _ip(f"link add {name} type veth peer name eth0 address {_mac(self._numbers[name])} netns {holder.pid}")
        _ip(f"link set {name} master switch up")
        for arguments in ["link set lo up", f"address add {self.address(name)}/24 dev eth0", "link set eth0 up"]:
            _ip(arguments, *self.enter(name))

    def address(self, name: str) -> str:
        return f"10.77.0.{self._numbers[name]}"

    def enter(self, name: str) -> list[str]:
        """The prefix of a command that runs on that host."""
        return ["nsenter", f"--net=/proc/{self._holders[name].pid}/ns/net", "--"]

    def cut(self, source: str, target: str) -> None:
        self._set_arp_entry(source, target, UNUSED_MAC)

    def connect(self, source: str, target: str) -> None:
        self._set_arp_entry(source, target, _mac(self._numbers[target]))

    def _set_arp_entry(self, source: str, target: str, mac: str) -> None:
        _ip(f"neigh replace {self.address(target)} lladdr {mac} dev eth0 nud permanent", *self.enter(source))


def _mac(number: int) -> str:
    return f"02:77:00:00:00:{number:02x}"


def _ip(arguments: str, *prefix: str) -> None:
    command(*prefix, "ip", *arguments.split())
