#include "proxy/session/credential_queue.h"

#include <exception>

#include "proxy/limits.h"

namespace helium::proxy {
namespace {

std::unexpected<Refusal> too_many_checks() {
  return refuse(kTooManyConnections, "too many passwords or tokens from this address are waiting to be checked");
}

}  // namespace

Task<ClientResult<void>> CredentialQueue::run(wire::IpAddress address, const std::function<void()>& check) {
  const wire::IpAddress network = network_of(address);
  if (!lines_.contains(network)) lines_[network] = std::make_shared<Line>();
  const std::shared_ptr<Line> line = lines_.at(network);
  if (line->arrived - line->finished >= limit_) co_return too_many_checks();
  if (line->arrived++ > line->finished) {
    co_await line->next_turn.wait(kNever);
  }
  std::exception_ptr exception;
  try {
    co_await call_on(thread_, check);
  } catch (...) {
    exception = std::current_exception();
  }
  if (++line->finished == line->arrived) lines_.erase(network);
  line->next_turn.notify_oldest();
  line->progress.notify_all();
  if (exception) std::rethrow_exception(exception);
  co_return ClientResult<void>();
}

Task<ClientResult<void>> CredentialQueue::wait_for_earlier_checks(wire::IpAddress address) {
  const auto found = lines_.find(network_of(address));
  if (found == lines_.end()) co_return ClientResult<void>();
  const std::shared_ptr<Line> line = found->second;
  if (line->arrived - line->finished >= limit_) co_return too_many_checks();
  const uint64_t earlier = line->arrived;
  while (line->finished < earlier) co_await line->progress.wait(kNever);
  co_return ClientResult<void>();
}

}  // namespace helium::proxy
