// Chooses a host of a connection string that lists several proxies, because node-postgres and Prisma accept only one.
import { once } from 'node:events';
import net from 'node:net';

const CONNECT_TIMEOUT_MS = 10_000;

/** Returns the string with only the host that first accepts a connection. Throws if it has several, and none does. */
export async function withOneHost(url) {
  const [, login, list, rest] = url.match(/^(.*?@)([^/]*)(.*)$/);
  const hosts = list.split(',');
  if (hosts.length === 1) return url;
  const sockets = hosts.map((each) => {
    const [, host, port] = each.match(/^\[?(.*?)\]?:(\d+)$/);
    const socket = net.connect({ host, port, timeout: CONNECT_TIMEOUT_MS });
    return socket.on('timeout', () => socket.destroy(new Error('timed out')));
  });
  try {
    return await Promise.any(sockets.map((socket, i) => once(socket, 'connect').then(() => login + hosts[i] + rest)));
  } catch (cause) {
    throw new Error(`no proxy accepts connections at ${list}. Check that this machine can reach them.`, { cause });
  } finally {
    for (const socket of sockets) socket.destroy();
  }
}
