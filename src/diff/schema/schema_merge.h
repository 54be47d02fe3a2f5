// The three-way merge of schemas, and the check of a migrated target. It is pure.

#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "diff/schema/matching.h"
#include "diff/schema/migration.h"
#include "diff/schema/selection.h"

namespace helium::diff::schema {

// The enum labels in a column's values that have another name in the merged schema.
struct RenamedLabels {
  std::map<std::string, std::string> names;
  bool is_array = false;
  bool is_nested = false;  // The labels are inside a composite type or a range.
};

struct TargetColumn {
  std::string name;
  ObjectId id = kNone;  // in the merged schema
  RenamedLabels labels_of_base, labels_of_source;
};

// A table or a sequence of the source, as it is called in the target after the first script.
struct TargetRelation {
  std::string schema, name;
  std::map<std::string, TargetColumn> columns;  // By the name in the source. Those that the target dropped are absent.
  // The columns that the target has dropped and added again with the same type. This maps their names in the source to
  // their new numbers. They are in `columns` only after SchemaMerge::pair_replaced_columns().
  std::map<std::string, int32_t> replaced_columns{};
};

struct IdentityOptions {
  bool is_target_base = false;  // The target is a copy of the base.
  bool only_migrates = false;   // The merge runs a user's migration, and takes nothing else from the source.
  // The tables that the target has created again, and that the user lets the merge pair anyway.
  std::set<ObjectId> accepted_tables{};
};

class SchemaMerge {
 public:
  // `diff` compares the base with the source. `target` is the catalog before any script has run, and `fork` and
  // `identities` are those of the base and the target. Without them, an object that the target renamed counts as
  // dropped. Only the changes within `scope` are merged.
  SchemaMerge(Comparison diff, Catalog target, const std::optional<Fork>& fork, const Scope& scope = {},
              const std::optional<Identities>& identities = {});

  // Lists what both sides changed in different ways. The merged schema has the target's version of it.
  const std::vector<Problem>& conflicts() const { return conflicts_; }
  // Returns whether the source has a change that the target lacks.
  bool has_changes() const;
  // Returns the scripts that make the source's changes in the target, except for those that it already has.
  Migration migration(const MigrationOptions& options = {}) const;

  // Decides for each column that the target has dropped and added again whether the new one takes the source's values.
  // `is_chosen` gets the table's "schema.name" in the merged schema, and an entry of TargetRelation::replaced_columns.
  void pair_replaced_columns(
      const std::function<bool(const std::string& table, const std::string& column, int32_t number)>& is_chosen);

  // Takes the OID in the source. Returns nothing if the target has dropped the relation, or if it is not in the
  // catalog, as is the case for a member of an extension.
  std::optional<TargetRelation> target_relation(uint32_t source_oid) const;

  // Returns whether check() can find a problem although no script has run.
  bool needs_check() const;
  // Checks the target's catalog after the scripts. It must have every change of the source, and every object of the
  // target that the source did not drop. `scripts` is the text of all scripts that ran.
  std::vector<Problem> check(const Catalog& migrated, std::string_view scripts) const;

  // `migrated` is as in check(). A table that was created again gets no identity until a merge has taken it to the
  // other side or has accepted it. Later merges then still see that only its name is the same.
  MergedIdentities identities(const Catalog& migrated, const IdentityOptions& options = {}) const;

  const Selection& selection() const { return selection_; }  // in the base and in the source
  // Compares the base with the source.
  const Comparison& source() const { return source_; }
  // Compares the base with the target.
  const Comparison& target() const { return target_; }
  // Compares the target with the merged schema.
  const Comparison& merged() const { return merged_; }
  // Returns the object of merged().b for an object of the source, or kNone.
  ObjectId merged_object(ObjectId source_object) const { return from_source_[source_object]; }

 private:
  class Builder;
  Comparison compare_with_merged(const Catalog& migrated) const;
  // Returns true if this object of the source is a column that the target has dropped. A new column with the
  // same name is another one, whose values may mean something else.
  bool is_dropped_in_target(ObjectId id) const;
  // Returns true if the target has dropped this column of the source, and has a new one with its name and type.
  bool is_replaced_in_target(ObjectId id) const;
  RenamedLabels find_renamed_labels(const Catalog& catalog, ObjectId column) const;
  void check_existing_rows(const Comparison& actual, std::vector<Problem>& problems) const;

  Comparison source_;  // from the base to the source
  Comparison target_;  // from the base to the target
  Comparison merged_;  // from the target to the merged schema
  Selection selection_;
  std::vector<ObjectId> from_source_;                // for each object of the source, the merged object or kNone
  std::vector<std::vector<ObjectId>> source_parts_;  // CatalogIndex::parts of the source
  std::set<ObjectId> paired_replacements_;           // columns of the source
  std::vector<Problem> conflicts_;
};

}  // namespace helium::diff::schema
