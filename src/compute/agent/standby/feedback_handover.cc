#include "compute/agent/standby/feedback_handover.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/log.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/standby/primary_link.h"
#include "common/io/durable_file.h"
#include "compute/vfs/preload/postgres/launcher.h"

namespace helium::agent {
namespace {

// This is PostgreSQL's default wal_sender_timeout, after which a stock primary gives up a silent standby.
constexpr std::chrono::seconds kHandoverTimeout{60};

std::filesystem::path backend_hold_path() { return std::filesystem::path(kPgdata) / vfs::kBackendHold; }

}  // namespace

Status FeedbackHandover::prepare(uint64_t term) {
  term_ = term;
  for (const HostPort& api : peers_.standby_apis()) {
    const std::optional<Peers::Feedback> feedback = peers_.fetch_feedback(api);
    if (feedback && feedback->xmin != 0) standbys_.emplace_back(api, feedback->xmin);
  }
  if (standbys_.empty()) return {};
  HELIUM_TRY(open_file(backend_hold_path(), O_CREAT | O_WRONLY, 0600));
  is_ready_ = false;
  return {};
}

bool FeedbackHandover::is_ready(Lsn commit_lsn) {
  if (!is_ready_ && !thread_.joinable()) {
    thread_ = std::jthread([this, commit_lsn](const std::stop_token& stop) { run(stop, commit_lsn); });
  }
  return is_ready_;
}

uint64_t FeedbackHandover::oldest_xmin() const {
  uint64_t oldest = 0;
  for (const auto& [api, xmin] : standbys_) oldest = oldest == 0 ? xmin : std::min(oldest, xmin);
  return oldest;
}

void FeedbackHandover::release_backends() {
  ::unlink(backend_hold_path().c_str());
  is_ready_ = true;
}

void FeedbackHandover::run(const std::stop_token& stop, Lsn commit_lsn) {
  const auto deadline = std::chrono::steady_clock::now() + kHandoverTimeout;
  const auto current = [&] {
    if (is_ready_) {
      std::erase_if(standbys_, [&](const auto& standby) {
        const std::optional<Peers::Feedback> feedback = peers_.fetch_feedback(standby.first);
        return std::chrono::steady_clock::now() >= deadline ||
               (feedback && (feedback->xmin == 0 || feedback->term == term_));
      });
    }
    return FeedbackToSend{encode_feedback(oldest_xmin()), Lsn()};
  };
  const Peers::Primary self{spec_.pg_address, commit_lsn, ::getpid(), term_};
  const Status forwarded = forward_feedback(self, "compute_ctl", current, stop, [&] {
    log::info("applied the hot standby feedback of running standbys", {{"xmin", oldest_xmin()}});
    release_backends();
  });
  if (!forwarded && !is_ready_) {
    log::info("could not apply the hot standby feedback of running standbys", {{"error", forwarded.error()}});
  }
  release_backends();
}

}  // namespace helium::agent
