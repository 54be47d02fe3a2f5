"""Runs a program as on another machine, where DNS names lead to the cluster and the proxy has port 443.

The program gets its own network and mount namespaces, with its own /etc/hosts. This file, run as a script, opens the
listening sockets in there and passes them to the test, which relays their connections to the cluster's real ports.
"""

import contextlib
import fcntl
import os
import socket
import struct
import subprocess
import sys
import threading

UNSHARE = ["unshare", "--map-root-user", "--mount", "--net"]


def is_supported():
    return subprocess.run([*UNSHARE, "true"], capture_output=True).returncode == 0


def copy(source, destination):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            destination.sendall(data)
    with contextlib.suppress(OSError):
        destination.shutdown(socket.SHUT_WR)


def relay(listener, port):
    with contextlib.suppress(OSError):
        while True:
            ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            for direction in (ends, ends[::-1]):
                threading.Thread(target=copy, args=direction, daemon=True).start()


@contextlib.contextmanager
def on_client_machine(command, directory, host_names, ports, **options):
    """Yields the Popen of `command`. `ports` maps the ports that it sees to the real ones."""
    (directory / "hosts").write_text(f"127.0.0.1 localhost {' '.join(host_names)}\n")
    ours, theirs = socket.socketpair()
    arguments = [str(theirs.fileno()), directory / "hosts", ",".join(map(str, ports)), *command]
    with ours, subprocess.Popen([*UNSHARE, sys.executable, __file__, *arguments], pass_fds=[theirs.fileno()], **options) as process:
        theirs.close()
        listeners = [socket.socket(fileno=each) for each in socket.recv_fds(ours, 1, len(ports))[1]]
        try:
            for listener, port in zip(listeners, ports.values(), strict=True):
                threading.Thread(target=relay, args=(listener, port), daemon=True).start()
            yield process
        finally:
            process.kill()
            for listener in listeners:
                listener.shutdown(socket.SHUT_RDWR)


def main(channel, hosts, ports, *command):
    set_interface_flags, is_up = 0x8914, 1  # SIOCSIFFLAGS and IFF_UP of netdevice(7)
    fcntl.ioctl(socket.socket(), set_interface_flags, struct.pack("16sH22x", b"lo", is_up))
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    listeners = [socket.create_server(("127.0.0.1", int(port))) for port in ports.split(",")]
    socket.send_fds(socket.socket(fileno=int(channel)), [b"x"], [each.fileno() for each in listeners])
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(*sys.argv[1:])
