#include "proxy/fair_queue.h"

#include <exception>

namespace helium::proxy {
namespace {

std::unexpected<Refusal> queue_is_full() {
  return refuse(kTooManyConnections, "too many requests from this address or project are waiting");
}

}  // namespace

Task<ClientResult<void>> FairQueue::run(const std::string& owner, const std::function<void()>& work) {
  if (!lines_.contains(owner)) lines_[owner] = std::make_shared<Line>();
  const std::shared_ptr<Line> line = lines_.at(owner);
  if (line->arrived - line->finished >= limit_) co_return queue_is_full();
  if (line->arrived++ > line->finished) {
    co_await line->next_turn.wait(kNever);
  }
  std::exception_ptr exception;
  try {
    co_await call_on(thread_, work);
  } catch (...) {
    exception = std::current_exception();
  }
  if (++line->finished == line->arrived) lines_.erase(owner);
  line->next_turn.notify_oldest();
  line->progress.notify_all();
  if (exception) std::rethrow_exception(exception);
  co_return ClientResult<void>();
}

Task<ClientResult<void>> FairQueue::wait_for_earlier_work(const std::string& owner) {
  const auto found = lines_.find(owner);
  if (found == lines_.end()) co_return ClientResult<void>();
  const std::shared_ptr<Line> line = found->second;
  if (line->arrived - line->finished >= limit_) co_return queue_is_full();
  const uint64_t earlier = line->arrived;
  while (line->finished < earlier) co_await line->progress.wait(kNever);
  co_return ClientResult<void>();
}

}  // namespace helium::proxy
