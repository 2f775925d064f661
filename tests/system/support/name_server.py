"""A small DNS server for host names that only a test knows."""
import ipaddress
import socket
import struct
import threading
import time

TYPE_A = 1
TYPE_PTR = 12


def encoded(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


class NameServer:
    """Knows the names that were published, and their addresses for reverse lookups. Others do not exist."""

    def __init__(self, address):
        self.address = address
        self.asked = set()
        # {name: (since when it is known, address)}
        self.names = {}
        # {a client's address: seconds until it gets a response}
        self.delays = {}
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def publish(self, name, address, delay_seconds=0):
        """Answers with this address, after a delay."""
        self.names[name] = (time.monotonic() + delay_seconds, address)

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(512)
            if not query:
                self.socket.close()
                return
            if seconds := self.delays.get(client[0]):
                threading.Timer(seconds, self.socket.sendto, (self.answer(query), client)).start()
            else:
                self.socket.sendto(self.answer(query), client)

    def close(self):
        """Ends the thread, which would keep the port."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as own:
            own.sendto(b"", (self.address, 53))
        self.thread.join()

    def records_of(self, asked: str) -> dict[int, bytes]:
        """{type: data}; empty if the name does not exist."""
        # A copy, because the test may publish a name meanwhile.
        for name, (since, address) in list(self.names.items()):
            if address is None or since > time.monotonic():
                continue
            if asked == name:
                return {TYPE_A: socket.inet_aton(address)}
            if asked == ipaddress.ip_address(address).reverse_pointer:
                return {TYPE_PTR: encoded(name)}
        return {}

    def answer(self, query):
        labels, at = [], 12
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode())
            at += 1 + query[at]
        question, (kind,) = query[12:at + 5], struct.unpack(">H", query[at + 1:at + 3])
        name = ".".join(labels).lower()
        self.asked.add(name)
        records = self.records_of(name)
        is_known = bool(records)
        record = b""
        if data := records.get(kind):
            # The name in the answer points to the one in the question.
            record = struct.pack(">HHHIH", 0xC00C, kind, 1, 5, len(data)) + data
        header = query[:2] + struct.pack(">HHHHH", 0x8580 | (0 if is_known else 3), 1, bool(record), 0, 0)
        return header + question + record
