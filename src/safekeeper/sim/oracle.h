// Oracle holds the simulation's checkers. They know the log of every term and all WAL that was ever reported as
// committed.
//
// Only the first violation is recorded, and it stops the simulation. Not thread safe.

#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/object_store/wal_dir.h"
#include "common/wire/membership.h"
#include "common/wire/term_history.h"

namespace helium::sim {

class Oracle {
 public:
  explicit Oracle(Lsn start) : start_(start) { logs_[0].ends.insert(start); }

  // -- WAL written by each term ---------------------------------------------------------------------------------------

  // Records that `term` was won. `log` is the WAL up to the term's start, taken from the voter that the proposer chose,
  // and `parent` is its log term. Checks that the term has no other winner and that `log` contains all WAL committed in
  // earlier terms.
  void on_term_won(uint64_t term, uint64_t parent, Bytes log);
  void on_record_written(uint64_t term, ByteView record);
  const Bytes& log(uint64_t term) const { return logs_.at(term).bytes; }
  bool has_term(uint64_t term) const { return logs_.contains(term); }
  // Returns true if `term` was won and its log lacks some of the committed WAL before `committed_end`.
  bool lacks_committed_wal(uint64_t term, Lsn committed_end) const;
  Lsn end_of(uint64_t term) const { return start_ + logs_.at(term).bytes.size(); }

  // -- reports by nodes, computes and readers -------------------------------------------------------------------------

  // Records that `reporter` reports the log of `term` as committed up to `end`. Checks that this WAL was written,
  // matches what was committed before, ends at a record end, and is part of all later terms. The last check is left out
  // for expired WAL if `may_come_from_skip`, which means that the report may stem from a member that skipped that WAL.
  void on_committed(const std::string& reporter, uint64_t term, Lsn end, bool may_come_from_skip);
  // Checks byte by byte that `held`, the WAL that `reporter` has up to its flush_lsn, is a prefix of the log of `term`.
  void check_log(const std::string& reporter, uint64_t term, ByteView held);
  // Checks that a generation always identifies the same membership.
  void check_membership(const std::string& reporter, const wire::Membership& membership);
  // Checks that the WAL that a reader received was already committed.
  void check_read(const std::string& reporter, Lsn at, ByteView wal);

  // -- WAL expiry -----------------------------------------------------------------------------------------------------
  ByteView committed_wal() const { return committed_; }  // All committed WAL, from the timeline's first LSN on.
  void set_horizon(const WalHorizon& horizon) { horizon_ = horizon; }
  const WalHorizon& horizon() const { return horizon_; }

  Lsn committed_end() const { return start_ + committed_.size(); }
  uint64_t commits() const { return commits_; }
  uint64_t record_count() const { return records_; }

  void report_violation(std::string description) {
    if (!violation_) violation_ = std::move(description);
  }
  const std::optional<std::string>& violation() const { return violation_; }
  uint64_t fingerprint() const;

 private:
  struct Log {
    Bytes bytes;         // One term's whole log, from the timeline's first LSN on.
    std::set<Lsn> ends;  // The end LSNs of the records in `bytes`.
    size_t committed_bytes = 0;
  };
  bool is_range_equal(const Bytes& a, const Bytes& b, size_t from, size_t to) const;

  const Lsn start_;
  std::map<uint64_t, Log> logs_;
  Bytes committed_;
  WalHorizon horizon_;
  std::map<uint32_t, wire::Membership> memberships_;
  uint64_t commits_ = 0, records_ = 0;
  std::optional<std::string> violation_;
};

}  // namespace helium::sim
