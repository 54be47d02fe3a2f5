#include "proxy/async.h"

#include <boost/asio/co_spawn.hpp>

#include "common/base/log.h"

namespace helium::proxy {

void spawn(asio::io_context& io, Task<> task) {
  asio::co_spawn(io, std::move(task), [](const std::exception_ptr& thrown) {
    try {
      if (thrown) std::rethrow_exception(thrown);
    } catch (const std::exception& error) {
      log::error("closing a connection after an unexpected exception", {{"error", error.what()}});
    }
  });
}

Task<> rest_for(Clock::duration time) {
  Signal none;
  co_await none.wait(Clock::now() + time);
}

Task<> Signal::wait(Clock::time_point deadline) {
  const auto executor = co_await asio::this_coro::executor;
  asio::steady_timer timer(executor, deadline);
  const auto place = waiting_.insert(waiting_.end(), &timer);
  co_await timer.async_wait(kAwait);
  waiting_.erase(place);
}

void Signal::notify_all() {
  for (asio::steady_timer* timer : waiting_) timer->cancel();
}

bool Signal::notify_oldest() {
  for (asio::steady_timer* timer : waiting_) {
    if (timer->cancel() > 0) return true;
  }
  return false;
}

}  // namespace helium::proxy
