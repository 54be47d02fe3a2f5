#include "safekeeper/sim/reader.h"

#include <fmt/format.h>

#include <algorithm>

#include "safekeeper/sim/world.h"

namespace helium::sim {

Reader::Reader(World& world, Address address)
    : world_(world), address_(address), decoder_(World::start_of(world)), durable_(World::start_of(world)) {}

void Reader::connect() {
  node_ = &world_.any_node();
  const auto timeline = node_->timeline();
  timeline_ = timeline.get();
  if (!timeline) return;
  node_run_number_ = node_->run_number();
  decoder_.rewind();
  last_commit_lsn_ = Lsn();
  history_fits_ = false;
  cursor_ = std::make_unique<safekeeper::FeedCursor>(*timeline, position(), safekeeper::FeedKind::kFeed);
}

void Reader::poll() {
  const bool alive =
      cursor_ && node_->is_up() && node_->run_number() == node_run_number_ && node_->timeline().get() == timeline_;
  if (!alive || world_.random.one_in(15)) {
    disconnect();
    connect();
  }
  if (!cursor_) return;
  const int node = static_cast<int>(node_->id());
  if (!world_.network.connected(node, address_) || !world_.network.connected(address_, node)) return;
  if (!node_->restored_timeline()) return disconnect();
  const auto item = cursor_->next();
  if (!item || !consume(*item)) disconnect();
  if (world_.random.one_in(4)) {
    durable_ = position();
    durable_history_ = history_;
  }
  if (const auto timeline = node_->timeline()) timeline->advance_remote_consistent_lsn(world_.min_reader_durable_lsn());
}

// Returns false if this safekeeper's stream is rejected.
bool Reader::consume(const safekeeper::FeedCursor::Item& item) {
  const std::string reporter = fmt::format("reader {} at node {}", address_, node_->id());
  if (item.commit_lsn < last_commit_lsn_) {
    world_.oracle.report_violation(fmt::format("{}: commit_lsn fell from {} to {}", reporter,
                                               to_string(last_commit_lsn_), to_string(item.commit_lsn)));
  }
  last_commit_lsn_ = item.commit_lsn;
  if (item.history) announced_ = *item.history;
  // Compare the term histories when a new one arrives. Like the pageserver, repeat the comparison with each commit_lsn
  // until they agree.
  if (item.history || !history_fits_) {
    const HistoryMatch fit = compare_histories(history_, position(), announced_, item.commit_lsn);
    if (fit == HistoryMatch::kDisagrees || fit == HistoryMatch::kPruned) {
      world_.oracle.report_violation(fmt::format(
          "{}: the pageserver rejects the node's history {}, committed up to {}, because its own history is {} up to {}",
          reporter, to_string(announced_), to_string(item.commit_lsn), to_string(history_), to_string(position())));
      return false;
    }
    // Verify the result of the production function compare_histories() independently: the reader's and the safekeeper's
    // term histories must agree on all WAL that both know to be committed.
    const Lsn common = std::min(position(), item.commit_lsn);
    if (fork_point(history_, common, announced_).value_or(common) != common) {
      world_.oracle.report_violation(fmt::format("{}: its history {} disagrees with {}, before {}", reporter,
                                                 to_string(announced_), to_string(history_), to_string(common)));
      return false;
    }
    history_fits_ = fit == HistoryMatch::kAgrees;
    if (history_fits_) history_ = announced_;
    if (!history_fits_ && item.history) ++world_.stats.lagging_histories;
  }
  if (!item.wal.empty() && !history_fits_) {
    world_.oracle.report_violation(
        fmt::format("{}: received WAL after a history that does not agree with {}", reporter, to_string(history_)));
    return false;
  }
  if (item.wal.empty()) return true;
  world_.oracle.check_read(reporter, item.start, item.wal);
  if (item.start != decoder_.fed_lsn()) {
    world_.oracle.report_violation(fmt::format("{}: the stream continues at {} instead of {}", reporter,
                                               to_string(item.start), to_string(decoder_.fed_lsn())));
    return false;
  }
  decoder_.feed(item.wal);
  while (true) {
    const auto record = decoder_.next();
    if (!record) return false;  // The WAL is damaged, so use another safekeeper.
    if (!*record) break;
    ++world_.stats.records_read;
  }
  if (item.start + item.wal.size() == item.commit_lsn && position() != item.commit_lsn) {
    world_.oracle.report_violation(
        fmt::format("{}: commit_lsn {} is not a record end", reporter, to_string(item.commit_lsn)));
  }
  return true;
}

void Reader::copy_durable_state_from(const Reader& owner) {
  durable_ = owner.durable_;
  durable_history_ = owner.durable_history_;
  crash();
}

void Reader::crash() {
  world_.trace("reader {} crashes and restarts at {}", address_, to_string(durable_));
  disconnect();
  decoder_ = pg::WalStreamDecoder(durable_);
  history_ = durable_history_;
}

}  // namespace helium::sim
