// Describes how the columns of a table in the diff file correspond to the columns of that table in the target. These
// are plain values.

#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "diff/file/copy_text.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

enum class ColumnRole {
  kKey,
  kValue,       // It is merged three ways.
  kNew,         // The source added it, and the first script has just added it to the target. The source's value wins.
  kTargetOnly,  // The source does not have it. The merge shows it in conflicts, and never writes it.
};

// Decides a column that both sides have changed (docs/guides/merge.md).
enum class Rule { kNone, kOnce, kSum, kGreatest, kSource, kTarget };

struct Column {
  std::string name;  // in the target
  ColumnRole role = ColumnRole::kValue;
  size_t position = 0;  // in DiffTable::columns, unless the role is kTargetOnly
  // The target's type with all domains resolved. A staged NULL would violate a domain's constraints.
  std::string storage_type;
  bool is_domain = false;
  // The column's type in the base. It is set only if the target, the base and the source do not all have the same type.
  // The text of a value in the diff file must then be converted before it is compared. The name comes from the source's
  // server, so it must never become part of a statement.
  std::string converted_from;
  bool is_generated = false;  // Only a key column can be generated. The layout leaves out other generated columns.
  bool is_identity_always = false;
  // For a key column, the equality operator of the target's unique index in the form OPERATOR(schema.=), if it has one.
  std::string equality;
  bool has_exact_equality = false;  // Two values that `equality` finds equal have the same text.
  Rule rule = Rule::kNone;
  bool identifies_row = false;  // It is among the values by which a row with a changed key is recognized.

  bool has_computed_rule() const { return rule == Rule::kSum || rule == Rule::kGreatest; }
  bool is_written() const { return role == ColumnRole::kValue || role == ColumnRole::kNew; }
};

struct TableLayout {
  uint32_t oid = 0;
  uint32_t root_oid = 0;  // the root of the table's partition tree, or the table itself
  std::string schema, name;
  bool is_partitioned = false;
  std::vector<Column> columns;  // in the target's order
  bool has_key = false;
  bool has_unique_index = false;  // The target has a unique index on exactly the key columns.
  // A sequence or a function generates the key, so two rows that both sides inserted with the same key are unrelated.
  bool has_serial_key = false;

  // The renamed enum labels in the base and in the source, by the position in DiffTable::columns.
  std::map<size_t, std::pair<schema::RenamedLabels, schema::RenamedLabels>> labels;
  // The positions there of the columns that the second script converts from text to a number with a fixed scale.
  std::vector<size_t> padded_later;
  std::map<std::string, int32_t> replaced_columns;  // as in schema::TargetRelation

  std::string display_name() const { return schema + "." + name; }
};

// A row with one value for each of TableLayout::columns, or nothing if the row does not exist.
using RowVersion = std::optional<Values>;

struct RowVersions {
  RowVersion base, source, target;  // The base and the source differ.
  // The results of the rules that PostgreSQL computes, by the position of the column. A rule that had to work on NULL
  // has none.
  std::map<size_t, std::string> computed;
  bool is_replaced = false;  // The source's row may be another one than the target's.

  const Values& any() const { return source ? *source : *base; }
};

}  // namespace helium::diff::merge
