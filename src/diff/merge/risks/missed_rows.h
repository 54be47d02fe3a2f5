// Stops a merge of rows if one side has filled, converted or moved data along with a change of its schema, and the
// other side has written rows that this may have missed. A statement can read any table, so every written table counts.
//
// It belongs to one attempt to merge. Errors: those of the sessions.

#pragma once

#include <set>
#include <string>
#include <vector>

#include "diff/merge/risks/base_rows.h"
#include "diff/merge/risks/data_moves.h"
#include "diff/merge/risks/migration_signs.h"
#include "diff/merge/locks.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

class MissedRows {
 public:
  // The arguments must outlive this object. No script may have run yet.
  MissedRows(Session& target, BaseRows& base, const MergeInput& input, const Summary& summary,
             const schema::SchemaMerge& merge, const DataMoves& moves, SharedChanges shared)
      : target_(target),
        base_(base),
        input_(input),
        summary_(summary),
        merge_(merge),
        moves_(moves),
        shared_(std::move(shared)) {}

  // These add a risk of the kind "missed_rows" to `outcome`. The second one repeats the check for the tables whose
  // columns the source has filled or converted. The caller must have taken locks() for it.
  Status check(Outcome& outcome);
  Status check_locked_tables(Outcome& outcome);
  // The source's statements have taken the same locks.
  std::vector<Lock> locks() const;

 private:
  Status check_hidden_conversions(Outcome& outcome);
  Status check_moves_of_source(Outcome& outcome);
  Status check_moves_of_target(Outcome& outcome);
  Status find_rewrites_of_target(const std::set<uint32_t>& written_oids,
                                 const std::set<schema::ObjectId>& skipped_tables, std::vector<std::string>& texts);
  Status warn_of_statements(Outcome& outcome);
  void check_schema_without_rows(Outcome& outcome) const;
  Result<std::string> describe_move_of_target(const schema::CatalogIndex& index, schema::ObjectId id);
  Result<std::string> describe_rewrite_of_target(schema::ObjectId id, const MigrationSigns& signs);
  void report_moves_of_source(const std::vector<schema::ObjectId>& written, Outcome& outcome) const;

  Session& target_;
  BaseRows& base_;
  const MergeInput& input_;
  const Summary& summary_;
  const schema::SchemaMerge& merge_;
  const DataMoves& moves_;
  const SharedChanges shared_;
  std::vector<std::string> texts_;     // of the source's moves that count
  std::set<schema::ObjectId> tables_;  // of the base, for check_locked_tables()
};

}  // namespace helium::diff::merge
