#include "proxy/async.h"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/post.hpp>

#include "common/base/log.h"

namespace helium::proxy {
namespace {

void log_exception(const std::exception_ptr& exception) {
  try {
    if (exception) std::rethrow_exception(exception);
  } catch (const std::exception& error) {
    log::error("closing a connection after an unexpected exception", {{"error", error.what()}});
  }
}

Task<> call(const std::function<void()>& work) {
  work();
  co_return;
}

}  // namespace

void spawn(asio::io_context& io, Task<> task) {
  // co_spawn() alone would run the task at once if this is the thread of `io`.
  asio::post(io, [&io, task = std::move(task)]() mutable { asio::co_spawn(io, std::move(task), log_exception); });
}

Task<> sleep_for(Clock::duration duration) {
  Signal never_notified;
  co_await never_notified.wait(Clock::now() + duration);
}

Task<> run_on(asio::io_context& other, Task<> task) {
  co_await asio::co_spawn(other, std::move(task), asio::use_awaitable);
}

Task<> call_on(asio::io_context& other, const std::function<void()>& work) {
  Task<> task = call(work);
  co_await run_on(other, std::move(task));
}

Task<> Signal::wait(Clock::time_point deadline) {
  const auto executor = co_await asio::this_coro::executor;
  asio::steady_timer timer(executor, deadline);
  const auto position = waiters_.insert(waiters_.end(), &timer);
  co_await timer.async_wait(kAwait);
  waiters_.erase(position);
}

void Signal::notify_all() {
  for (asio::steady_timer* timer : waiters_) timer->cancel();
}

bool Signal::notify_oldest() {
  for (asio::steady_timer* timer : waiters_) {
    if (timer->cancel() > 0) return true;
  }
  return false;
}

}  // namespace helium::proxy
