// The state of plan_migration(). Only the files migration*.cc include this.
//
// The first script removes objects under their names in A, then renames, and then creates and alters objects under
// their names in B. An object that cannot be altered is replaced: its match is removed, so it is dropped and created.

#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "diff/schema/migration.h"
#include "diff/schema/text_changes.h"

namespace helium::diff::schema {

class Migrator {
 public:
  Migrator(Comparison comparison, const MigrationOptions& options);
  Migration run() &&;

 private:
  // migration.cc decides what is replaced. The functions take objects of A.
  void decide();
  bool needs_replacing(ObjectId id) const;
  bool protect_values(const TextChange& change);
  void check_columns_of_names();
  void check_inherited_columns();
  void remove(ObjectId id);
  void remove_dependent(ObjectId id, ObjectId needed);
  void retype(ObjectId column);
  void postpone_drop(ObjectId id);
  void choose_text_columns();
  bool has_changed(ObjectId id, std::string_view property) const;
  bool is_detached(ObjectId table) const;
  bool follows_parent(ObjectId id) const;

  // migration_drop.cc drops and renames. The functions take objects of A.
  void release_objects();
  bool keeps_value(ObjectId sequence) const;
  void detach(ObjectId table);
  void drop_objects(bool postponed);
  void drop(ObjectId id);
  std::string drop_statement(ObjectId id) const;
  void rename_objects();
  void rename_group(const std::vector<ObjectId>& group, const std::set<std::pair<ObjectId, std::string>>& wanted);
  void rename(ObjectId id, const std::string& name);

  // migration_create.cc creates and alters what the rows and other objects need. The functions take objects of B.
  void add_enum_values(ObjectId enum_type);
  bool is_needed_by_rows(ObjectId id) const;
  void ensure(ObjectId id);
  void ensure_prerequisites(ObjectId id);
  void create(ObjectId id);
  void create_table(ObjectId table);
  std::optional<std::string> value_of_old_rows(ObjectId column) const;
  void add_column(ObjectId column);
  void alter(ObjectId id);
  void alter_column_type(ObjectId column);
  void convert_column(ObjectId column);
  bool cast_can_change_text(ObjectId column) const;
  void attach(ObjectId table);
  void attach_index(ObjectId id);
  bool is_local_index(ObjectId id) const;
  void fill_column(ObjectId column);
  void set_not_null(ObjectId column);
  bool is_added_by_parent(ObjectId column) const;
  bool is_new(ObjectId id) const { return matching_.to_a[id] == kNone; }

  // migration_properties.cc sets everything else. The functions take objects of B.
  void set_properties();
  void set_property(ObjectId id, const std::string& property, const Object& old);
  void set_index_property(ObjectId id, const std::string& property);
  void set_privileges(const Catalog& catalog, ObjectId id, const Properties& old, const Properties& wanted);
  std::set<std::string> unknown_grantees(ObjectId id) const;

  void emit(const std::string& statement) { script_->append(statement).append(";\n"); }
  void report(const Catalog& catalog, ObjectId id, std::string_view reason);

  const MigrationOptions& options_;
  const Comparison original_;
  const Catalog &a_, &b_;
  const CatalogIndex a_index_, b_index_;
  Matching matching_;  // without the replaced objects
  Catalog current_;    // A, with the names and properties that the statements so far have given it

  // These are indexed by objects of A.
  std::vector<std::vector<std::string>> changed_;  // Comparison::changed_properties()
  std::vector<bool> removed_, retyped_, postponed_, visited_, dropped_;
  // These are indexed by objects of B.
  std::vector<bool> started_, exists_, attached_;

  std::vector<ObjectId> new_materialized_views_;  // in dependency order
  std::set<ObjectId> has_not_null_;               // the columns that set_not_null() has handled
  std::vector<ObjectId> default_privileges_;      // of A
  std::set<ObjectId> placed_tables_;              // find_placed_tables(), unless all rows are known
  std::set<ObjectId> revoked_tables_;             // REVOKE on a table also affects its columns.
  int temporary_names_ = 0;
  bool has_routines_ = false;
  Migration result_;
  std::string* script_ = &result_.before;
};

}  // namespace helium::diff::schema
