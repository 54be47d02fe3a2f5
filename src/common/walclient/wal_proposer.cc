#include "common/walclient/wal_proposer.h"

#include <fmt/format.h>

#include <set>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"

namespace helium::walclient {

// -- notifications ---------------------------------------------------------------------------------------------------

void WalProposer::Impl::check_fenced() {
  if (fenced || !core.fenced_by()) return;
  fenced = true;
  wake_all();
  log::info("fenced: a later term exists",
            {{"timeline", to_string(options.timeline)}, {"term", core.term()}, {"newer_term", *core.fenced_by()}});
  if (options.on_fenced) {
    fence_thread = std::thread([callback = options.on_fenced, term = *core.fenced_by()] { callback(term); });
  }
}

// -- the interface ---------------------------------------------------------------------------------------------------

WalProposer::WalProposer(Options options) : impl_(std::make_unique<Impl>(std::move(options))) {}

WalProposer::~WalProposer() {
  stop();
  if (impl_->fence_thread.joinable()) impl_->fence_thread.join();
}

Result<WalProposer::Elected> WalProposer::elect(Timeout timeout) { return impl_->elect(timeout); }

EarlierTerms WalProposer::terms() const {
  const MutexLock lock(impl_->mutex_);
  return impl_->core.terms();
}

void WalProposer::append(Lsn start, ByteView whole_records) {
  MutexLock lock(impl_->mutex_);
  CHECK(impl_->fenced || impl_->stopping || start == impl_->buffer.end());
  // Only whole records can be committed, so each must fit into the buffer. It grows temporarily for a large append.
  const size_t required_capacity = std::max(impl_->options.buffer_bytes, whole_records.size());
  const size_t capacity = impl_->buffer.capacity(),
               uncommitted = capacity - impl_->buffer.free_space(impl_->core.commit_lsn());
  if (required_capacity != capacity && uncommitted <= required_capacity) impl_->buffer.resize(required_capacity);
  while (!whole_records.empty() && !impl_->stopping && !impl_->fenced) {
    const size_t size = std::min(whole_records.size(), impl_->buffer.free_space(impl_->core.commit_lsn()));
    if (size == 0) {
      impl_->wait_for_commits(lock, kHeartbeatInterval);
      continue;
    }
    impl_->buffer.append(whole_records.first(size));
    whole_records = whole_records.subspan(size);
    impl_->wake_loop();
  }
}

bool WalProposer::is_abandoned() const {
  const MutexLock lock(impl_->mutex_);
  const Lsn committed = impl_->core.commit_lsn();
  if (impl_->stopping || impl_->fenced || !committed.is_valid() || impl_->buffer.end() <= committed) return false;
  std::set<uint64_t> reached;
  for (const auto& peer : impl_->peers) {
    if (peer->streaming || peer->promised_later_term) reached.insert(peer->safekeeper.id);
  }
  return impl_->core.is_abandoned(reached);
}

Lsn WalProposer::commit_lsn() const {
  const MutexLock lock(impl_->mutex_);
  return impl_->core.commit_lsn();
}

uint64_t WalProposer::loop_iterations() const {
  const MutexLock lock(impl_->mutex_);
  return impl_->loop_iterations;
}

Status WalProposer::wait_commit(Lsn lsn, Timeout timeout) {
  MutexLock lock(impl_->mutex_);
  const auto deadline = Impl::Clock::now() + timeout;
  while (impl_->core.commit_lsn() < lsn) {
    if (impl_->fenced) return fail(ErrorCode::kFenced, "another compute holds a later term");
    if (impl_->stopping) return fail(ErrorCode::kCanceled, "the proposer was stopped");
    const auto left = std::chrono::ceil<Timeout>(deadline - Impl::Clock::now());
    if (left <= Timeout(0))
      return fail(ErrorCode::kTimeout,
                  fmt::format("timed out waiting for WAL up to {} to be committed", to_string(lsn)));
    impl_->wait_for_commits(lock, left);
  }
  return {};
}

std::vector<WalProposer::SafekeeperState> WalProposer::safekeepers() const {
  const MutexLock lock(impl_->mutex_);
  std::vector<SafekeeperState> states;
  for (const auto& peer : impl_->peers) {
    if (peer->removed) continue;
    states.push_back({peer->safekeeper.id, peer->safekeeper.address, peer->streaming, peer->flush_lsn,
                      impl_->peer_error_text(*peer)});
  }
  return states;
}

TermHistory WalProposer::term_history() const {
  const MutexLock lock(impl_->mutex_);
  return impl_->core.history();
}

void WalProposer::stop() {
  const MutexLock stop_lock(impl_->stop_mutex);
  std::vector<std::thread*> peer_threads;  // No peer is added once `stopping` is set.
  {
    const MutexLock lock(impl_->mutex_);
    impl_->send_due(Impl::Clock::now() + kSendInterval);  // Send what was delayed for batching.
    impl_->stopping = true;
    for (const auto& peer : impl_->peers) {
      if (peer->socket) peer->socket->shutdown();
      peer_threads.push_back(&peer->thread);
    }
    impl_->wake_all();
  }
  for (std::thread* thread : peer_threads) {
    if (thread->joinable()) thread->join();
  }
  if (impl_->loop_thread.joinable()) impl_->loop_thread.join();
}

}  // namespace helium::walclient
