"""A TCP proxy for several daemons that injects faults into links, as commanded on its standard input.

    proxy.py CLUSTER_DIR '{"sk1": [15454, "127.0.0.1", 5454], …}' a,b

The second argument maps each name to a port to listen on (0 means any) and an address to connect to. The last argument
lists the targets to which only clients connect.

A link is (source, target). The target is the daemon to which the connection was made. The source is the connecting
program, found through /proc: "sk1", "pageserver", "storage_broker", an endpoint's name, or "clients" for anything else.
One proxy per daemon can therefore cut the link between any two daemons. Commands and responses are JSON lines:

    {"rules": [[SOURCE, TARGET, MODE, …], …]}     "*" matches any name; the first matching rule applies
    {"links": true}                               lists the links and the bytes that each has carried

    cut           resets existing and new connections
    hole          forwards nothing and reports no error; traffic resumes when the rule is removed
    hole_out      like hole, but only from source to target; hole_in is the opposite direction
    delay MS      delays data by MS milliseconds
    half_open     resets the target's side without notifying the source, which gets a reset when it sends after
                  the rule is removed; half_open_in is the opposite direction

The proxy runs only on Linux. It has one thread and exits when its standard input is closed.
"""

import collections
import json
import os
import pathlib
import selectors
import socket
import struct
import sys
import time

CLIENTS = "clients"
CHUNK = 256 * 1024
BUFFERED_MAX = 1024 * 1024
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1


class SocketOwners:
    """Finds the daemon that a socket belongs to.

    A full search is slow and blocks all connections. Known daemons are therefore checked first, and other processes are
    skipped for a while. New processes are never skipped, because one that was just forked may still become a daemon.
    """

    FORGET_AFTER_S = 20
    SETTLED_AFTER_S = 10

    def __init__(self, directory):
        self.dir = os.fsencode(directory)
        self.known = {}  # pid -> name
        self.unrelated_pids = set()
        self.unrelated_since = 0.0

    def owner(self, address, listener):
        """Returns the name of the daemon that connected from `address`, CLIENTS, or None if the socket is closed."""
        inode = self.inode(address, listener)
        if inode is None:
            return None
        for pid in list(self.known):
            if self.name(pid) != self.known[pid]:
                del self.known[pid]
            elif self.owns_socket(pid, inode):
                return self.known[pid]
        if time.monotonic() > self.unrelated_since + self.FORGET_AFTER_S:
            self.unrelated_pids, self.unrelated_since = set(), time.monotonic()
        for pid in (int(entry) for entry in os.listdir("/proc") if entry.isdigit()):
            if pid in self.known or pid in self.unrelated_pids:
                continue
            name = self.name(pid)
            if name:
                self.known[pid] = name
                if self.owns_socket(pid, inode):
                    return name
            elif self.is_old_enough(pid):
                self.unrelated_pids.add(pid)
        return CLIENTS

    def is_old_enough(self, pid):
        try:
            started = int(pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[19])
        except OSError:
            return False
        uptime = time.clock_gettime(time.CLOCK_BOOTTIME)
        return uptime - started / os.sysconf("SC_CLK_TCK") > self.SETTLED_AFTER_S

    @staticmethod
    def inode(address, listener):
        """Returns the inode of the socket from `address` to `listener`, or None if it is closed. See sock_diag(7).

        Reading /proc/net/tcp instead is so slow that, on a busy machine, the daemons time out and reconnect faster than
        the proxy accepts them. The kernel also finds the IPv6 sockets that gRPC uses for IPv4."""
        ports = struct.pack("!HH", address[1], listener[1])
        hosts = b"".join(socket.inet_aton(host).ljust(16, b"\0") for host, _ in (address, listener))
        request = struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, -1) + ports + hosts + struct.pack("=Iq", 0, -1)
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
            kernel.send(struct.pack("=IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0) + request)
            response = kernel.recv(4096)
        if struct.unpack_from("=H", response, 4)[0] != SOCK_DIAG_BY_FAMILY or response[20:24] != ports:
            return None
        return struct.unpack_from("=I", response, 84)[0] or None

    def name(self, pid):
        try:
            line = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
        except OSError:
            return None
        command = [os.fsdecode(word) for word in line.split(b"\0")]
        program = command[0].rsplit("/", 1)[-1]
        if program == "storage_broker":
            return program  # its command line has no directory, but only this cluster's broker connects here
        if self.dir not in line:
            return None
        if program == "safekeeper":
            return "sk" + command[command.index("--id") + 1]
        if program == "compute_ctl":
            return command[command.index("--endpoint-dir") + 1].rstrip("/").rsplit("/", 1)[-1]
        return program if program == "pageserver" else None

    @staticmethod
    def owns_socket(pid, inode):
        wanted = f"socket:[{inode}]"
        try:
            descriptors = os.listdir(f"/proc/{pid}/fd")
        except OSError:
            return False
        for descriptor in descriptors:
            try:
                if os.readlink(f"/proc/{pid}/fd/{descriptor}") == wanted:
                    return True
            except OSError:
                pass  # closed in the meantime
        return False


def reset(sock):
    """Closes the socket so that the peer receives a RST instead of an end of file."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    except OSError:
        pass
    sock.close()


class Side:
    """One end of a connection, with the data queued for it."""

    def __init__(self, connection, sock):
        self.connection = connection
        self.sock = sock
        self.other = None
        self.pending = collections.deque()  # (due, bytes)
        self.pending_bytes = 0
        self.ended = False  # it will send no more
        self.eof_forwarded = False
        self.alive = True
        self.connecting = False


class Connection:
    def __init__(self, proxy, source, target, accepted):
        self.proxy = proxy
        self.source, self.target = source, target
        self.mode, self.delay = None, 0.0
        self.bytes = 0
        self.client, self.server = Side(self, accepted), None
        self.closed = False

    def sides(self):
        return [side for side in (self.client, self.server) if side is not None]

    def reset(self):
        if self.closed:
            return
        self.closed = True
        for side in self.sides():
            self.drop(side)
        self.proxy.connections.discard(self)

    def drop(self, side):
        if side.alive:
            side.alive = False
            self.proxy.unregister(side.sock)
            reset(side.sock)

    def blocks_reads(self, side):
        """Returns whether the proxy must not read from this side."""
        if self.mode == "hole" or self.mode in ("half_open", "half_open_in"):
            return True
        return self.mode == ("hole_out" if side is self.client else "hole_in")

    def apply(self, rule):
        mode = rule[2] if rule else None
        before, self.mode = self.mode, mode
        self.delay = rule[3] / 1000 if mode == "delay" else 0.0
        if before == "delay" and mode != "delay":
            for side in self.sides():
                side.pending = collections.deque((0, data) for _, data in side.pending)
        if mode == "cut":
            self.reset()
        elif mode in ("half_open", "half_open_in"):
            victim = self.server if mode == "half_open" else self.client
            if victim is not None:
                self.drop(victim)
        elif before is not None and mode is None and not all(side.alive for side in self.sides()):
            # One end is permanently closed. As its host would, the proxy responds to data from the other end with a
            # reset.
            survivor = next((side for side in self.sides() if side.alive), None)
            if survivor is None or before.startswith("hole"):
                self.reset()
            elif survivor.pending or survivor.ended:
                self.reset()
        if not self.closed:
            for side in self.sides():
                self.proxy.watch(side)


class Proxy:
    def __init__(self, directory, routes, for_clients):
        self.daemons = set(routes) - set(for_clients)
        self.socket_owners = SocketOwners(directory)
        self.selector = selectors.DefaultSelector()
        self.routes = {}
        self.rules = []
        self.connections = set()
        for name, (port, host, target_port) in routes.items():
            listener = socket.create_server(("127.0.0.1", port), backlog=64)
            listener.setblocking(False)
            self.routes[name] = (listener, (host, target_port))
            self.selector.register(listener, selectors.EVENT_READ, lambda _, n=name: self.accept(n))
        self.commands = b""
        os.set_blocking(0, False)
        self.selector.register(0, selectors.EVENT_READ, self.on_command)
        self.events = {}

    def ports(self):
        return {name: listener.getsockname()[1] for name, (listener, _) in self.routes.items()}

    def run(self):
        print(json.dumps({"ports": self.ports()}), flush=True)
        while True:
            for key, events in self.selector.select(self.next_due()):
                key.data(events)
            self.send_due()

    # --- commands

    def on_command(self, _):
        received = os.read(0, 65536)
        if not received:
            sys.exit(0)
        *lines, self.commands = (self.commands + received).split(b"\n")
        for line in lines:
            command = json.loads(line)
            if "rules" in command:
                self.rules = command["rules"]
                for connection in list(self.connections):
                    connection.apply(self.rule_for(connection.source, connection.target))
            links = [[c.source, c.target, c.mode or "", c.bytes] for c in self.connections]
            print(json.dumps({"links": links}), flush=True)

    def rule_for(self, source, target):
        return next((rule for rule in self.rules if rule[0] in ("*", source) and rule[1] in ("*", target)), None)

    # --- connections

    def accept(self, name):
        try:
            accepted, address = self.routes[name][0].accept()
        except OSError:
            return
        accepted.setblocking(False)
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        source = self.socket_owners.owner(address, accepted.getsockname()) if name in self.daemons else CLIENTS
        if source is None:
            accepted.close()
            return
        rule = self.rule_for(source, name)
        connection = Connection(self, source, name, accepted)
        if rule and rule[2] in ("cut", "half_open", "half_open_in"):
            reset(accepted)  # a new connection cannot be half open
            return
        self.connections.add(connection)
        server = socket.socket()
        server.setblocking(False)
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.server = Side(connection, server)
        connection.server.connecting = True
        connection.client.other, connection.server.other = connection.server, connection.client
        server.connect_ex(self.routes[name][1])
        connection.apply(rule)

    def unregister(self, sock):
        if self.events.pop(sock, None):
            self.selector.unregister(sock)

    def watch(self, side):
        """Registers the socket for the events that this side needs now."""
        if not side.alive:
            return
        events = 0
        connection = side.connection
        if side.connecting:
            events = selectors.EVENT_WRITE
        else:
            other = side.other
            if not side.ended and not connection.blocks_reads(side) and other.pending_bytes < BUFFERED_MAX:
                events |= selectors.EVENT_READ
            if side.pending and side.pending[0][0] <= time.monotonic() and not connection.blocks_reads(other):
                events |= selectors.EVENT_WRITE
        before = self.events.get(side.sock, 0)
        if events == before:
            return
        if not events:
            self.unregister(side.sock)
            return
        self.events[side.sock] = events
        if before:
            self.selector.modify(side.sock, events, lambda ready, s=side: self.on_ready(s, ready))
        else:
            self.selector.register(side.sock, events, lambda ready, s=side: self.on_ready(s, ready))

    def on_ready(self, side, ready):
        connection = side.connection
        if connection.closed or not side.alive:
            return
        try:
            if side.connecting:
                error = side.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if error:
                    raise OSError(error, "connect")
                side.connecting = False
                self.watch(side.other)
            else:
                if ready & selectors.EVENT_WRITE:
                    self.send(side)
                if ready & selectors.EVENT_READ and side.alive:
                    self.receive(side)
        except BlockingIOError:
            pass
        except OSError:
            if connection.mode and connection.mode.startswith("hole"):
                connection.drop(side)  # the other end must not notice until the network is back
            else:
                connection.reset()
            return
        if not connection.closed:
            self.watch(side)
            self.watch(side.other)

    def receive(self, side):
        received = side.sock.recv(CHUNK)
        connection = side.connection
        other = side.other
        if not received:
            side.ended = True
            self.forward_eof(other)
            return
        if not other.alive:  # the closed end of a half-open connection responds with a reset
            connection.reset()
            return
        connection.bytes += len(received)
        other.pending.append((time.monotonic() + connection.delay, received))
        other.pending_bytes += len(received)
        if not connection.delay and not other.connecting:
            self.send(other)

    def send(self, side):
        now = time.monotonic()
        while side.pending and side.pending[0][0] <= now and side.alive:
            due, data = side.pending[0]
            sent = side.sock.send(data)
            side.pending_bytes -= sent
            if sent == len(data):
                side.pending.popleft()
            else:
                side.pending[0] = (due, data[sent:])
                break
        self.forward_eof(side)

    def forward_eof(self, side):
        if side.other.ended and not side.pending and not side.eof_forwarded and side.alive and not side.connecting:
            side.eof_forwarded = True
            side.sock.shutdown(socket.SHUT_WR)
        if side.ended and side.other.ended and not side.pending and not side.other.pending:
            connection = side.connection
            connection.closed = True
            for each in connection.sides():
                if each.alive:
                    each.alive = False
                    self.unregister(each.sock)
                    each.sock.close()
            self.connections.discard(connection)

    # --- delays

    def next_due(self):
        if not any(connection.mode == "delay" for connection in self.connections) and not self.rules:
            return None
        now = time.monotonic()
        waits = [side.pending[0][0] - now for connection in self.connections for side in connection.sides()
                 if side.pending and side.pending[0][0] > now]
        return max(0.001, min(waits)) if waits else None

    def send_due(self):
        if any(rule[2] == "delay" for rule in self.rules):
            for connection in list(self.connections):
                for side in connection.sides():
                    if side.pending:
                        self.watch(side)


if __name__ == "__main__":
    Proxy(sys.argv[1], json.loads(sys.argv[2]), sys.argv[3].split(",")).run()
