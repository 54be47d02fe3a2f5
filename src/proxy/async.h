// What the proxy's coroutines wait with. Each object belongs to one worker's thread.
//
// g++ 12 destroys aggregates and lambdas twice that are temporaries of a co_await, and mistreats a co_await in a condition:
// each one here is a statement of its own, with named arguments.

#pragma once

#include <chrono>
#include <list>
#include <utility>
// Boost's headers count on <utility>.
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>

#include "base/result.h"

namespace helium::proxy {

namespace asio = boost::asio;
using Clock = std::chrono::steady_clock;
template <typename T = void>
using Task = asio::awaitable<T>;
inline constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);
inline constexpr Clock::time_point kNever = Clock::time_point::max();

// From any thread. An exception is logged, and ends that task alone.
void spawn(asio::io_context& io, Task<> task);
Task<> rest_for(Clock::duration time);

// A condition variable: waiters look again at what they wait for.
class Signal {
 public:
  Task<> wait(Clock::time_point deadline);
  void notify_all();
  bool notify_oldest();  // false: nobody waits

 private:
  std::list<asio::steady_timer*> waiting_;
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
