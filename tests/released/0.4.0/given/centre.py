"""A client of the centre socket. It sends each line of its input, and prints each message but `alive`."""

import json
import socket
import sys
from threading import Thread

TEXT, CLOSE, PING, PONG = 1, 8, 9, 10
connection = socket.create_connection(("127.20.0.4", 8444))


def send(opcode: int, payload: bytes) -> None:
    size = bytes([0x80 | len(payload)]) if len(payload) < 126 else b"\xfe" + len(payload).to_bytes(2, "big")
    # A mask of zeros leaves the payload as it is.
    connection.sendall(bytes([0x80 | opcode]) + size + bytes(4) + payload)


def send_input() -> None:
    with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as lines:
        for line in lines:
            send(TEXT, line.strip())


connection.sendall(
    b"GET /centre/v1 HTTP/1.1\r\nHost: 127.20.0.4:8444\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
frames = connection.makefile("rb")
while frames.readline().strip():
    pass
Thread(target=send_input, daemon=True).start()
while (head := frames.read(2)) and head[0] & 15 != CLOSE:
    content = frames.read(head[1] if head[1] < 126 else int.from_bytes(frames.read(2), "big"))
    if head[0] & 15 == PING:
        send(PONG, content)
    elif json.loads(content)["type"] != "alive":
        print(content.decode(), flush=True)
