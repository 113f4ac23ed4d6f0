"""Answers HTTP like whoami, at exactly the addresses that its arguments name.

An argument is HOST:PORT, or a number of seconds to wait. The host :: takes no IPv4, and eth0 is
the address by which the default route leaves.
"""
import json
import socket
import sys
import threading
import time


def serve(listener):
    while True:
        c, client = listener.accept()
        with c:
            c.recv(4096)
            body = json.dumps({"host": socket.gethostname(), "client": client[0] + ":0"})
            c.sendall(b"HTTP/1.0 200 OK\r\n\r\n" + body.encode())


for arg in sys.argv[1:]:
    if ":" not in arg:
        time.sleep(float(arg))
        continue
    host, port = arg.rsplit(":", 1)
    if host == "eth0":
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
            s.connect(("192.0.2.1", 9))  # sends nothing
            host = s.getsockname()[0]
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    threading.Thread(target=serve, args=(socket.create_server((host, int(port)), family=family),)).start()
