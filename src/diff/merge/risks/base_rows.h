// Finds out whether the target still has the rows of the base, by comparing checksums of both. It connects to the base
// only when it first needs to, and reads each checksum of the base only once. It belongs to one thread.
//
// A table that cannot be read counts as changed, and so does every table if the job names no base.
// Errors: those of the sessions.

#pragma once

#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "diff/base/session.h"
#include "diff/rows/changed_files.h"
#include "diff/schema/matching.h"
#include "diff/base/row_identity.h"

namespace helium::diff::merge {

// In all functions, `in_target` compares the base with the target, and an ObjectId is one of the base.
class BaseRows {
 public:
  // Takes the job's fields "base", "target" and "changed_blocks". Errors: those of rows::read_changed_files().
  static Result<BaseRows> create(const nlohmann::json& job);

  // Returns them by their size in bytes, and reads no rows. The blocks are those from before the job started.
  Result<std::multimap<int64_t, schema::ObjectId>> find_tables_with_changed_blocks(
      Session& target, const schema::Comparison& in_target) const;
  // Returns those of these tables to which the target has written. It begins with the smallest. Once it has found one,
  // it reads no large table.
  Result<std::vector<schema::ObjectId>> find_written_tables(Session& target, const schema::Comparison& in_target);

  // These read the base's side of the next two functions, so that the caller need not hold its locks meanwhile.
  Status prepare_table(const schema::Comparison& in_target, schema::ObjectId table);
  Status prepare_column(const schema::Comparison& in_target, schema::ObjectId column);

  // Returns 0 if the table cannot be read.
  Result<uint64_t> count_rows(const schema::Comparison& in_target, schema::ObjectId table);

  // Compares the columns that both have, in the table and its partitions.
  Result<bool> is_table_unchanged(Session& target, const schema::Comparison& in_target, schema::ObjectId table);

  // Compares the values of a column that are not NULL, together with the primary keys of their rows. Returns their
  // number in the target, or nothing if the target has the same ones or none.
  Result<std::optional<int64_t>> count_changed_values(Session& target, const schema::Comparison& in_target,
                                                      schema::ObjectId column);

  // Takes a table or a column, and compares it in a sample of 10,000 rows of the base. Returns the share that differs,
  // from 0 to 1. For a column, deleted rows count only if no primary key tells them from changed ones.
  // A sample could miss the only changed row of a larger table, so any write to such a table gives 1.
  Result<double> share_of_changed_rows(Session& target, const schema::Comparison& in_target, schema::ObjectId id);

  // Returns an SQL condition for the rows of the target's `table`, with the alias t, that were committed after the
  // fork. A transaction that was open at the fork has an older id, so this scans the table and asks the base about each
  // writer.
  Result<std::string> describe_new_rows(Session& target, const std::string& table,
                                        const std::optional<schema::Fork>& fork);

  // Returns true if a tuple of the target with this xmin may have been committed after the fork. A job whose changed
  // blocks are not known must name a base for that.
  bool may_be_new(uint32_t xmin) const {
    if (changes_.floor_xid == 0) return !connection_.is_null();
    return static_cast<int32_t>(xmin - static_cast<uint32_t>(changes_.floor_xid)) >= 0;
  }
  // Compares tuples of the base with tuples of the target.
  Result<OtherRows> find_other_rows(const KeyInState& base, const KeyInState& target,
                                    const std::vector<TuplePair>& pairs);

  // Connects on the first call. require_base() must have returned true.
  Result<Session*> session();

  // Calls schema::find_uncommitted() in the base.
  Status find_uncommitted(const std::vector<uint64_t>& xids, std::set<uint32_t>& found);

  // Returns false, and sets is_missed(), if the job names no base.
  bool require_base() { return !(is_missed_ |= connection_.is_null()); }
  // Returns true if a function had to assume a change, because the job names no base.
  bool is_missed() const { return is_missed_; }

 private:
  Result<std::optional<std::string>> read_in_base(const std::string& query);

  nlohmann::json connection_, target_connection_;
  bool is_missed_ = false;
  rows::ChangedFiles changes_;
  std::unique_ptr<Session> session_;
  std::map<std::string, std::optional<std::string>> checksums_;  // by their query
};

}  // namespace helium::diff::merge
