#include "proxy/session/cancel_request.h"

#include "common/auth/base64.h"
#include "proxy/routing/relay_request.h"

namespace helium::proxy {
namespace {

// Returns false if this process did not issue the key.
Task<bool> cancel_own_session(Worker& worker, const std::string& key) {
  Result<Fd> socket = worker.shared.cancel_keys.cancel(worker.shared.directory, key);
  if (!socket) {
    worker.shared.on_unknown_cancel_key(key);
    co_return false;
  }
  Stream postgres(worker.io, std::move(*socket));
  postgres.set_deadline(Clock::now() + worker.shared.wait_timeout());
  co_await postgres.read_some();
  co_return true;
}

}  // namespace

Task<> cancel_for_client(Worker& worker, const std::string& key) {
  const bool was_found = co_await cancel_own_session(worker, key);
  if (was_found || !worker.shared.directory.uses_relay()) co_return;
  wire::RelayRequest request;
  request.kind = wire::RelayKind::kCancel;
  request.argument = auth::to_base64(as_bytes(key));
  co_await call_relay(worker.io, worker.shared.directory, request, Clock::now() + worker.shared.wait_timeout());
}

Task<> cancel_for_other_proxy(Worker& worker, Fd socket) {
  Stream relay(worker.io, std::move(socket));
  relay.set_deadline(Clock::now() + worker.shared.wait_timeout());
  const ClientResult<std::string> key = co_await relay.read_exactly(kCancelKeyBytes);
  if (!key) co_return;
  const bool was_found = co_await cancel_own_session(worker, *key);
  const std::string_view found = "1";
  if (was_found) co_await relay.write(found);
}

}  // namespace helium::proxy
