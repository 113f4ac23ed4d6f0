"""A transparent proxy's first step: tells each client which address it has asked for."""
import socket

SO_ORIGINAL_DST = 80

with socket.create_server(("127.0.0.1", 15001)) as server:
    while True:
        client, _ = server.accept()
        with client:
            client.recv(4096)
            address = socket.inet_ntoa(client.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16)[4:8])
            client.sendall(f"HTTP/1.0 200 OK\r\n\r\n{address}".encode())
