// Snapshot reads the source as it was at one position of its WAL.
//
// It locks a table only while it reads it. PostgreSQL's snapshots do not cover TRUNCATE and ALTER TABLE, so each read
// checks before and afterwards that the table is still the same. Errors: kTimeout if it is not, and those of the
// sessions.

#pragma once

#include "follower/logical/context.h"
#include "follower/logical/followed_schema.h"
#include "follower/logical/row_writer.h"

namespace helium::follower::logical {

class Snapshot {
 public:
  explicit Snapshot(Context& context) : context_(context) {}
  ~Snapshot() { context_.reader_pid = 0; }

  // With kPermanent, this replaces the follower's slot. It fills in the fields of `state` that describe the source,
  // except for the catalog, which it returns.
  Result<Catalog> open(SlotLifetime lifetime, TargetState& state);
  Session& session() { return *reader_; }
  int64_t time() const { return time_; }  // The source's time just after the snapshot was taken, in Unix microseconds.

  // Adds the rows with these keys to the target, or all rows if `keys` is empty.
  Status copy(const Table& table, const TextRows& keys = {});
  // Compares the number of rows and the sum of their hashes with the target's.
  Result<bool> equals_target(const Table& table);

 private:
  Status check_is_unchanged(const Table& table);
  Status read_table(const Table& table, const std::function<Status()>& read);
  void count_copied(size_t bytes);

  Context& context_;
  SessionPointer reader_;
  int64_t time_ = 0;
  uint64_t uncounted_bytes_ = 0;
  Clock::time_point counted_at_ = Clock::now();
};

}  // namespace helium::follower::logical
