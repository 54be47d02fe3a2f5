#include "safekeeper/sim/oracle.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "common/base/crc32c.h"

namespace helium::sim {

bool Oracle::is_range_equal(const Bytes& a, const Bytes& b, size_t from, size_t to) const {
  return to <= a.size() && to <= b.size() &&
         (from >= to || std::memcmp(a.data() + from, b.data() + from, to - from) == 0);
}

void Oracle::on_term_won(uint64_t term, uint64_t parent, Bytes log) {
  if (logs_.contains(term)) return report_violation(fmt::format("term {} has two winners", term));
  if (!logs_.contains(parent))
    return report_violation(fmt::format("term {} continues the log of term {}, which no proposer won", term, parent));
  const Lsn start_lsn = start_ + log.size();
  for (const auto& [earlier, known] : logs_) {
    if (earlier < term && !is_range_equal(log, known.bytes, 0, known.committed_bytes)) {
      report_violation(fmt::format("term {} starts at {} without WAL up to {}, committed in term {}", term,
                                   to_string(start_lsn), to_string(start_ + known.committed_bytes), earlier));
    }
  }
  Log next;
  for (const Lsn end : logs_.at(parent).ends) {
    if (end <= start_lsn) next.ends.insert(end);
  }
  if (!next.ends.contains(start_lsn))
    report_violation(fmt::format("term {} starts at {}, which is not a record end", term, to_string(start_lsn)));
  next.bytes = std::move(log);
  logs_[term] = std::move(next);
}

void Oracle::on_record_written(uint64_t term, ByteView record) {
  Log& log = logs_.at(term);
  log.bytes.insert(log.bytes.end(), record.begin(), record.end());
  log.ends.insert(start_ + log.bytes.size());
  ++records_;
}

void Oracle::on_committed(const std::string& reporter, uint64_t term, Lsn end, bool may_come_from_skip) {
  if (end <= start_) return;
  // A member that skipped expired WAL reports the WAL up to the end of the skip (horizon_.lsn) as committed. It reports
  // term 0 if its term history is trimmed and lacks the term. Only check_log() can verify that member's WAL.
  if (end == horizon_.lsn && term == 0) return;
  const auto found = logs_.find(term);
  if (found == logs_.end())
    return report_violation(
        fmt::format("{} reports WAL of term {} as committed, but no proposer won that term", reporter, term));
  Log& log = found->second;
  const size_t size = end - start_;
  if (size <= log.committed_bytes) return;
  if (size > log.bytes.size() || !log.ends.contains(end)) {
    return report_violation(
        fmt::format("{} reports {} as committed in term {}, but that is not a record end of the term's log", reporter,
                    to_string(end), term));
  }
  const size_t common = std::min(size, committed_.size());
  if (!is_range_equal(log.bytes, committed_, log.committed_bytes, common)) {
    return report_violation(fmt::format(
        "{} reports WAL up to {} as committed in term {}, but it differs from WAL that was committed before", reporter,
        to_string(end), term));
  }
  // Expired WAL may have been committed in a later term than the one that wrote it, so the terms between may lack it. A
  // member that skips it reports the term that wrote it, if it knows that term. So do the peers that learn the commit
  // from that member.
  if (may_come_from_skip && end <= horizon_.lsn) return;
  for (const auto& [later, known] : logs_) {
    if (later > term && !is_range_equal(known.bytes, log.bytes, log.committed_bytes, size)) {
      return report_violation(
          fmt::format("{} reports WAL up to {} as committed in term {}, but term {} began without that WAL", reporter,
                      to_string(end), term, later));
    }
  }
  if (size > committed_.size()) {
    committed_.insert(committed_.end(), log.bytes.begin() + static_cast<ptrdiff_t>(committed_.size()),
                      log.bytes.begin() + static_cast<ptrdiff_t>(size));
  }
  log.committed_bytes = size;
  ++commits_;
}

bool Oracle::lacks_committed_wal(uint64_t term, Lsn committed_end) const {
  return has_term(term) && !is_range_equal(log(term), committed_, 0, committed_end - start_);
}

void Oracle::check_log(const std::string& reporter, uint64_t term, ByteView held) {
  if (held.empty()) return;
  const auto found = logs_.find(term);
  if (found == logs_.end())
    return report_violation(fmt::format("{} holds WAL of term {}, which no proposer won", reporter, term));
  const Bytes& log = term == 0 ? committed_ : found->second.bytes;  // Term 0 is WAL before a trimmed history.
  const size_t common = std::min(log.size(), held.size());
  if (held.size() > log.size() || std::memcmp(held.data(), log.data(), common) != 0) {
    const auto at = std::mismatch(held.begin(), held.begin() + static_cast<ptrdiff_t>(common), log.begin()).first;
    report_violation(fmt::format("{} reports that it holds the log of term {} up to {}, but its WAL differs at {}",
                                 reporter, term, to_string(start_ + held.size()),
                                 to_string(start_ + static_cast<uint64_t>(at - held.begin()))));
  }
}

void Oracle::check_membership(const std::string& reporter, const wire::Membership& membership) {
  const auto [known, is_new] = memberships_.try_emplace(membership.generation, membership);
  if (!is_new && known->second != membership) {
    report_violation(fmt::format("{} has {}, but the same generation was {} before", reporter,
                                 wire::to_string(membership), wire::to_string(known->second)));
  }
}

void Oracle::check_read(const std::string& reporter, Lsn at, ByteView wal) {
  const size_t from = at - start_;
  if (at < start_ || from + wal.size() > committed_.size()) {
    return report_violation(fmt::format("{} received WAL up to {}, but only WAL up to {} was reported as committed",
                                        reporter, to_string(at + wal.size()), to_string(committed_end())));
  }
  if (std::memcmp(committed_.data() + from, wal.data(), wal.size()) != 0) {
    report_violation(fmt::format("{} received WAL at {} that differs from the committed WAL", reporter, to_string(at)));
  }
}

uint64_t Oracle::fingerprint() const {
  return (uint64_t{crc32c(committed_)} << 32) ^ (commits_ << 16) ^ committed_.size() ^ (logs_.size() << 8);
}

}  // namespace helium::sim
