"""A mail server with implicit TLS. IMAP gives out the files in the directory `mailbox`, named by their UID from 1 on,
and SMTP appends all mail to the file `sent`.
"""

import ssl
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
TLS.load_cert_chain("web.pem", "web.key")


class Handler(StreamRequestHandler):
    def setup(self) -> None:
        self.request = TLS.wrap_socket(self.request, server_side=True)
        super().setup()

    def send(self, line: str) -> None:
        self.wfile.write(line.encode() + b"\r\n")


class Imap(Handler):
    def handle(self) -> None:
        self.send("* OK ready")
        for line in self.rfile:
            tag, *words = line.decode().split()
            mails = [file.read_text().replace("\n", "\r\n") for file in sorted(Path("mailbox").glob("*"))]
            match words:
                case ["CAPABILITY"]:
                    self.send("* CAPABILITY IMAP4rev1")
                case ["EXAMINE" | "SELECT", *_]:
                    self.send(f"* {len(mails)} EXISTS\r\n* OK [UIDVALIDITY 1] valid\r\n* OK [UIDNEXT {len(mails) + 1}] next")
                case ["UID", "SEARCH", *_]:
                    self.send("* SEARCH" + "".join(f" {uid + 1}" for uid in range(len(mails))))
                case ["UID", "FETCH", uids, *_]:
                    for uid in map(int, uids.split(",")):
                        mail = mails[uid - 1]
                        self.send(f"* {uid} FETCH (UID {uid} RFC822.SIZE {len(mail)} BODY[] {{{len(mail)}}}\r\n{mail})")
            self.send(f"{tag} OK done")


class Smtp(Handler):
    def handle(self) -> None:
        self.send("220 ready")
        for line in self.rfile:
            if line == b"DATA\r\n":
                self.send("354 go on")
                with open("sent", "ab", buffering=0) as file:
                    file.write(b"".join(iter(self.rfile.readline, b".\r\n")))
            self.send("221 bye" if line == b"QUIT\r\n" else "250 done")


ThreadingTCPServer.allow_reuse_address = True
ThreadingTCPServer.daemon_threads = True
Thread(target=ThreadingTCPServer(("127.20.0.30", 8465), Smtp).serve_forever, daemon=True).start()
ThreadingTCPServer(("127.20.0.30", 8993), Imap).serve_forever()
