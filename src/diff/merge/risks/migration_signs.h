// Finds the schema changes that a migration usually makes together with a change of rows. The same rules apply to the
// source and to the target. A plain nullable column, an index and a rename are no such signs. It is pure.

#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// The ids are those of the later schema, and the texts are like "dropped table public.t".
struct MigrationSigns {
  std::map<schema::ObjectId, std::string> of_tables;
  std::string of_any_table;
  std::set<schema::ObjectId> retyped_columns, columns_with_new_sequence;
  // These have kept their type. The value is false if they count as converted only together with changed values.
  std::map<schema::ObjectId, bool> rewritten_columns;
  std::set<schema::ObjectId>
      columns_of_migrations;      // They count as new, although a migration has added them to the base.
  std::string drop;               // It is set if a table or a column was dropped.
  bool drops_other_data = false;  // One was dropped that this merge leaves out, or that an earlier one has taken.
  bool has_replaced_enum = false;

  // Returns an empty string if no sign concerns the table.
  const std::string& of(schema::ObjectId table) const {
    return of_tables.contains(table) ? of_tables.at(table) : of_any_table;
  }
};

// Why a column can have been altered in both the base and a side, without a conversion that only the side has.
struct SharedChanges {
  std::string base_request_id;  // The merge that has taken the base. It has checked what its target had altered before.
  // For a target on which this merge has just run its migration: the xmin that each column had before, by the OID of
  // its table and its number. It lists only the columns that were altered after the fork.
  // The source has no such record, so there any other value counts as a conversion.
  std::optional<std::map<std::pair<uint32_t, int32_t>, uint32_t>> xmins_before_migration{};
};

// `comparison` leads from the base to one side. If `selection` is null, all objects count.
MigrationSigns find_migration_signs(const schema::Comparison& comparison, const SharedChanges& shared,
                                    const schema::Selection* selection = nullptr);

// Takes a table of the later schema, and returns "created table public.t again".
std::string describe_table_created_again(const schema::Catalog& side, schema::ObjectId table);
// Takes a column, and returns "converted column public.t.c", or the text above if its table was created again.
std::string describe_conversion(const schema::Catalog& side, schema::ObjectId column);

// Returns a change that both sides have made, like "created table public.t", or an empty string.
std::string find_shared_change(const schema::SchemaMerge& merge);

}  // namespace helium::diff::merge
