// FairQueue runs slow work, such as a password hash, on another thread. Each owner, such as a client's network or a
// project, has at most one piece of work on that thread, so an owner with much work delays the others by only one
// piece. Use it only on its worker's thread.

#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "proxy/async.h"
#include "proxy/session/refusal.h"

namespace helium::proxy {

class FairQueue {
 public:
  FairQueue(asio::io_context& thread, size_t limit_per_owner) : thread_(thread), limit_(limit_per_owner) {}

  // Calls `work` on the other thread, after the earlier work of the same owner. `owner` must stay valid until then.
  // Errors: kTooManyConnections if the owner has reached its limit of waiting work.
  Task<ClientResult<void>> run(const std::string& owner, const std::function<void()>& work);
  // Waits and fails like run(), but runs nothing.
  Task<ClientResult<void>> wait_for_earlier_work(const std::string& owner);

 private:
  struct Line {
    uint64_t arrived = 0, finished = 0;
    Signal next_turn, progress;
  };

  asio::io_context& thread_;
  const size_t limit_;
  std::map<std::string, std::shared_ptr<Line>> lines_;  // of the owners that have unfinished work
};

}  // namespace helium::proxy
