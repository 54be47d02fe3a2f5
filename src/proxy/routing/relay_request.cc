#include "proxy/routing/relay_request.h"

#include "proxy/session/stream.h"

namespace helium::proxy {

Task<wire::RelayResponse> call_relay(asio::io_context& io, const Directory& directory,
                                     const wire::RelayRequest& request, Clock::time_point deadline) {
  wire::RelayResponse unavailable;
  unavailable.body = "the relay did not respond";
  Result<Fd> socket = directory.connect_to_relay(request);
  if (!socket) co_return unavailable;
  Stream relay(io, std::move(*socket));
  relay.set_deadline(deadline);
  const ClientResult<std::string> length = co_await relay.read_exactly(4);
  if (!length || read_u32_at(*length, 0) > wire::kRelayMessageBytes) co_return unavailable;
  const ClientResult<std::string> text = co_await relay.read_exactly(read_u32_at(*length, 0));
  if (!text) co_return unavailable;
  co_return wire::parse_relay_response(*text).value_or(unavailable);
}

}  // namespace helium::proxy
