// Decides how each column of a database is masked, and masks rows. docs/reference/masking-rules.md has the rules.
// The functions are pure and thread safe.

#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "compute/transfer/copy/keyed_hash.h"

namespace helium::transfer {

enum class MaskKind { kKeep, kNull, kConstant, kExpression, kEmail, kName, kNumber, kUuid, kEmpty };
// The names of the kinds in jobs and in the API, in the order of MaskKind.
inline constexpr std::string_view kMaskKindNames[] = {"keep", "null",   "constant", "expression", "email",
                                                      "name", "number", "uuid",     "empty"};
inline std::string_view name_of(MaskKind kind) { return kMaskKindNames[static_cast<size_t>(kind)]; }

struct Mask {
  MaskKind kind = MaskKind::kKeep;
  std::string argument{};  // The text of a constant, or the SQL of an expression.
};

// A rule with this column is for the whole table, unless the table has a column of that name.
inline constexpr std::string_view kWholeTable = "*";

struct MaskingRule {
  std::string database, schema, table, column;
  Mask mask;
  std::string join_group{};  // Columns with the same one get equal pseudonyms for equal values.
};

// Where a column's mask comes from. kTable is the rule of its table. kDefault means that it has no rule, and is kept
// on request.
enum class MaskOrigin { kNone, kRule, kForeignKey, kParentTable, kTable, kDefault };
enum class ValueType { kOther, kText, kNumber, kUuid };

struct SourceColumn {
  std::string name, type_name{};
  ValueType type = ValueType::kOther;
  HashFormat format{};  // `is_unique` is set if any unique index or exclusion constraint uses the column.
  bool is_nullable = true, is_unique_alone = false, is_generated = false, is_partition_key = false;
  bool is_list_key = false;    // It is a key of a table that is partitioned by list.
  bool has_constants = false;  // Its default or one of its check constraints contains a constant.
  std::string sequence{};      // The SQL name of the sequence that fills the column, if there is one.

  // plan_masking() sets the following fields.
  std::optional<Mask> mask{};
  MaskOrigin origin = MaskOrigin::kNone;
  std::optional<size_t> via_key{};  // The foreign key through which the mask came.
  std::string references{};         // "schema.table.column", if the column can inherit that column's mask.
  bool needs_rule = false;
  std::string join_group{};  // That of its own rule.
  std::string key_name{};    // Selects the key of its hash. Only columns that must join have the same one.

  bool is_masked() const { return mask && mask->kind != MaskKind::kKeep; }
};

// A table that is not a partition.
struct SourceTable {
  struct Part {
    std::string sql_name;
    uint64_t bytes = 0;
  };
  std::string schema, name;
  std::vector<SourceColumn> columns{};
  std::vector<Part> parts{};      // The table itself, or its leaf partitions. Unlogged and foreign ones are left out.
  std::vector<size_t> parents{};  // The tables that it INHERITS from.
  bool is_unlogged = false;
  // Set for a configuration table of an extension: its WHERE clause for the rows of users, which may be empty.
  std::optional<std::string> extension_filter{};

  // plan_masking() sets the following fields.
  std::optional<MaskKind> rule{};  // The rule for the whole table, which is kKeep or kEmpty.
  bool is_emptied = false;         // It has the rule kEmpty, or inherits it from a parent table.
  bool is_copied = true;           // False for emptied and unlogged tables, and for extensions' tables without a rule.
};

struct SourceForeignKey {
  struct Pair {
    std::string column, referenced_column;
    std::string equality;  // SQL for the operator, whose left argument is the referenced column.
  };
  size_t table = 0, referenced_table = 0;
  std::string referenced_sql;  // The referenced table or partition, as it is written after FROM.
  std::vector<Pair> pairs;
};

// Indexes in these structures refer to `tables` and `foreign_keys`.
struct SourceDatabase {
  std::string name;
  std::vector<SourceTable> tables{};
  std::vector<SourceForeignKey> foreign_keys{};

  // Returns "database.schema.table.column", for messages.
  std::string label(const SourceTable& table, const SourceColumn& column) const {
    return name + "." + table.schema + "." + table.name + "." + column.name;
  }
};

// Gives the columns their masks, from those `rules` that name this database. With `keeps_unlisted`, a column without a
// rule is kept. Otherwise it gets `needs_rule`. Returns the other problems that must stop a run, one sentence each.
std::vector<std::string> plan_masking(SourceDatabase& database, const std::vector<MaskingRule>& rules,
                                      bool keeps_unlisted);

// Gives the columns of each join group one format in all databases, which must have passed through plan_masking().
// Returns a problem for each column whose pseudonyms would not join with those of its group.
std::vector<std::string> plan_join_groups(std::span<SourceDatabase> databases);

// Returns why the kind cannot be used for the column, or an empty string if it can.
std::string why_unfit(MaskKind kind, const SourceColumn& column);

std::string quote_identifier(std::string_view name);

// Returns the SQL that reads a column: its name, or its expression. The table's alias must be its unqualified name.
std::string value_sql(const SourceDatabase& database, const SourceTable& table, const SourceColumn& column);

// Turns the rows that are read from a table into the rows that are loaded. Both are lines of COPY's text format.
class RowMasker {
 public:
  // The table must outlive the object, and all columns that are not generated must have a mask.
  RowMasker(const SourceTable& table, const KeyedHash& hash);

  // The columns to read, in order. Those that get NULL or a constant are not read, unless no other column is.
  const std::vector<const SourceColumn*>& read_columns() const { return read_; }
  const std::vector<const SourceColumn*>& loaded_columns() const { return loaded_; }
  // Appends the masked row to `out`. Returns false if `line` does not have one field for each of read_columns().
  bool append(std::string_view line, std::string& out) const;

 private:
  std::vector<const SourceColumn*> read_, loaded_;
  std::vector<KeyedHash> hashes_;  // One for each of `loaded_`.
};

}  // namespace helium::transfer
