#include "proxy/session/cancel_keys.h"

#include <sys/socket.h>

#include "common/auth/random.h"
#include "common/base/sha256.h"
#include "common/base/threads/mutex.h"
#include "common/io/net.h"
#include "common/io/unix_socket.h"
#include "common/wire/pgwire.h"

namespace helium::proxy {

std::string short_cancel_key(const std::string& key) {
  if (key.size() <= kCancelKeyBytes) return key;
  const Sha256::Digest digest = Sha256().add(as_bytes(key)).finish();
  std::string hashed(reinterpret_cast<const char*>(digest.data()), kCancelKeyBytes);
  // Make sure that the key does not start with 0xff. A new proxy forwards cancel keys to the proxy that it replaced,
  // and on that socket a first byte of 0xff marks a control message (handover.h).
  hashed[0] &= 0x7f;
  return hashed;
}

std::string CancelKeys::add(Backend backend) {
  const MutexLock lock(mutex_);
  while (true) {
    std::string key = backend.key.substr(0, 4) + std::string(as_text(auth::random_bytes(backend.key.size() - 4)));
    if (backends_.try_emplace(short_cancel_key(key), backend).second) return key;
  }
}

void CancelKeys::remove(const std::string& key) {
  const MutexLock lock(mutex_);
  backends_.erase(short_cancel_key(key));
}

Result<Fd> CancelKeys::cancel(const Directory& directory, const std::string& key) {
  const MutexLock lock(mutex_);
  const auto found = backends_.find(key);
  if (found == backends_.end()) return fail(ErrorCode::kNotFound, "unknown cancel key");
  const Backend& backend = found->second;
  if (!backend.cancel_pooled) return send_cancel_request(directory, backend);
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends) != 0)
    return fail_errno("create a socket pair", errno);
  backend.cancel_pooled(Fd(ends[0]));
  return Fd(ends[1]);
}

Result<Fd> send_cancel_request(const Directory& directory, const CancelKeys::Backend& backend) {
  constexpr uint32_t kCancelRequest = 1234 << 16 | 5678;
  const auto connect = [&]() -> Result<Fd> {
    if (directory.uses_relay())
      return directory.connect_to_relay(
          {.kind = wire::RelayKind::kPostgres, .link = backend.link, .port = backend.port});
    HELIUM_ASSIGN(const Fd dir, directory.socket_dir(backend.dir));
    return connect_in(dir, wire::postgres_socket(backend.port));
  };
  HELIUM_ASSIGN(Fd socket, connect());
  wire::MessageWriter head;
  head.u32(static_cast<uint32_t>(8 + backend.key.size())).u32(kCancelRequest);
  HELIUM_TRY(send_nonblocking(socket, {head.view(), as_bytes(backend.key)}));
  return socket;
}

}  // namespace helium::proxy
