// Waiting primitives for the proxy's coroutines. Each object belongs to one worker's thread.

#pragma once

#include <chrono>
#include <functional>
#include <list>
#include <utility>
// Boost's headers need <utility> to be included first.
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "common/base/result.h"

namespace helium::proxy {

namespace asio = boost::asio;
using Clock = std::chrono::steady_clock;
template <typename T = void>
using Task = asio::awaitable<T>;
inline constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);
inline constexpr Clock::time_point kNever = Clock::time_point::max();

// Starts a task on `io`, after the caller has suspended or returned. Safe from any thread. An exception is logged and
// ends only that task.
void spawn(asio::io_context& io, Task<> task);
Task<> sleep_for(Clock::duration duration);
// Calls `work` on the thread of `other`, and resumes when it has returned. An exception is passed on to the caller.
Task<> call_on(asio::io_context& other, const std::function<void()>& work);
// Like call_on(), but for a task.
Task<> run_on(asio::io_context& other, Task<> task);

// A condition variable for coroutines. A waiter must check its condition again after it wakes up.
class Signal {
 public:
  Task<> wait(Clock::time_point deadline);
  void notify_all();
  bool notify_oldest();  // returns false if there is no waiter

 private:
  std::list<asio::steady_timer*> waiters_;
};

}  // namespace helium::proxy

// HELIUM_TRY and HELIUM_ASSIGN for coroutines.
#define HELIUM_CO_TRY(expr) HELIUM_CO_TRY_(HELIUM_CONCAT(helium_res_, __LINE__), expr)
#define HELIUM_CO_TRY_(tmp, expr) \
  auto tmp = (expr);              \
  if (!tmp) co_return std::unexpected(std::move(tmp).error())
#define HELIUM_CO_ASSIGN(decl, expr) \
  HELIUM_CO_TRY(expr);               \
  decl = std::move(*HELIUM_CONCAT(helium_res_, __LINE__))
