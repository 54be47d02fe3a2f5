#include "proxy/cancel_keys.h"

#include "auth/random.h"
#include "io/net.h"
#include "io/unix_socket.h"
#include "wire/pgwire.h"

namespace helium::proxy {

std::string CancelKeys::add(Backend backend) {
  const std::lock_guard lock(mutex_);
  while (true) {
    std::string key(as_text(auth::random_bytes(kCancelKeyBytes)));
    key[0] &= 0x7f;  // clients take the first half for a pid
    if (backends_.try_emplace(key, backend).second) return key;
  }
}

void CancelKeys::remove(const std::string& key) {
  const std::lock_guard lock(mutex_);
  backends_.erase(key);
}

Result<Fd> CancelKeys::cancel(const Directory& directory, const std::string& key) {
  constexpr uint32_t kCancelRequest = 1234 << 16 | 5678;
  const std::lock_guard lock(mutex_);
  const auto found = backends_.find(key);
  if (found == backends_.end()) return fail(ErrorCode::kNotFound, "no such cancel key");
  const Backend& backend = found->second;
  HELIUM_ASSIGN(const Fd folder, directory.socket_folder(backend.folder));
  HELIUM_ASSIGN(Fd socket, connect_in(folder, wire::postgres_socket(backend.port)));
  wire::MessageWriter head;
  head.u32(static_cast<uint32_t>(8 + backend.key.size())).u32(kCancelRequest);
  HELIUM_TRY(send_now(socket, {head.view(), as_bytes(backend.key)}));
  return socket;
}

}  // namespace helium::proxy
