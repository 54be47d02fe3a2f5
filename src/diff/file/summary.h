// The summary of a diff from state A (the old side) to state B (the new side): the tables whose rows differ, the
// sequences that differ, and what was not compared. These are plain values. docs/formats/diff_file.md has their JSON.
//
// Names are not quoted. Values are in PostgreSQL's text form, with the settings of diff/base/session.h.

#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/file/copy_text.h"

namespace helium::diff {

// A table or a sequence in one state.
struct Relation {
  uint32_t oid = 0;
  std::string schema;
  std::string name;

  std::string display_name() const { return schema + "." + name; }  // for people, and not for SQL
  bool operator==(const Relation&) const = default;
};

// A column of the stored rows.
struct DiffColumn {
  std::string name;  // in B, or in A if only A has the table
  std::string type;  // as format_type() prints it, with the schema unless that is pg_catalog
  // The column's name and type in A. Both are empty if A does not have the column or the table.
  std::string old_name;
  std::string old_type;
  // If A has the table but not this column, every row of A counts as having this value. It is the attmissingval in B,
  // which is the value that ADD COLUMN gave to the existing rows, or NULL if B has none.
  Value fill;
  bool is_generated = false;        // GENERATED ALWAYS AS (...) STORED
  bool is_identity_always = false;  // GENERATED ALWAYS AS IDENTITY
  bool has_sequence = false;        // It is an identity column, or its default uses a sequence.

  bool operator==(const DiffColumn&) const = default;
};

// A table whose rows differ. A partitioned table is one table, which has the rows of all its partitions. With
// inheritance, each table has only its own rows.
struct DiffTable {
  int64_t id = 0;  // The position in Summary::tables, counted from 1.
  // A side is absent if the table does not exist in that state, or is a partition in that state.
  std::optional<Relation> a;
  std::optional<Relation> b;
  bool is_partitioned = false;
  // The columns of B in their order, or those of A if only A has the table. Virtual generated columns are left out, as
  // are stored generated columns that only B has. A column that only A has is a schema change and is not compared.
  std::vector<DiffColumn> columns;
  // The positions in `columns` of the key that pairs the rows. It is the primary key, or else a unique index on NOT
  // NULL columns, and both states have it. Without a key this is empty, and no row counts as updated.
  std::vector<size_t> key;
  bool is_key_primary = false;  // The key is the primary key in each state that has the table.
  // The states differ in their primary keys, or one has a usable key and they have none in common.
  bool has_changed_key = false;
  // A partition was attached or detached, so all of its rows count as inserted or deleted.
  bool has_changed_partitions = false;

  // Numbers of rows. A stored row with a count of n adds n.
  uint64_t inserted = 0;
  uint64_t updated = 0;
  uint64_t deleted = 0;

  const Relation& relation() const { return b ? *b : *a; }
  bool operator==(const DiffTable&) const = default;
};

struct SequenceValue {
  Relation relation;
  int64_t last_value = 0;
  bool is_called = false;

  bool operator==(const SequenceValue&) const = default;
};

// A sequence of B that is new, or whose value differs from that in A. The values are those in the WAL, which PostgreSQL
// writes up to 32 values ahead of nextval().
struct DiffSequence {
  std::optional<SequenceValue> a;
  SequenceValue b;

  bool operator==(const DiffSequence&) const = default;
};

// Something whose contents may differ although the diff shows no difference.
struct NotCompared {
  // One of "table" and "sequence" (it could not be read), "extension_table", "unlogged_table", "unlogged_sequence",
  // "foreign_table", "materialized_view", "large_objects" and "roles".
  std::string kind;
  std::string name;    // a display name, or empty for large objects and roles
  std::string reason;  // a full sentence

  bool operator==(const NotCompared&) const = default;
};

// The work that the diff did.
struct DiffStatistics {
  uint64_t tables = 0;        // tables that were compared, with or without a difference
  uint64_t whole_tables = 0;  // those of them that were read completely, or of which a partition was
  uint64_t blocks_read = 0;   // changed blocks that were compared, not counting the whole tables
  uint64_t rows_read = 0;     // in both states together

  bool operator==(const DiffStatistics&) const = default;
};

struct Summary {
  bool is_full = false;                    // The diff compared everything instead of using the changed blocks.
  std::vector<std::string> table_filters;  // If this is not empty, the diff covers only these tables.
  std::vector<DiffTable> tables;           // ordered by schema and name
  std::vector<DiffSequence> sequences;
  std::vector<NotCompared> not_compared;
  DiffStatistics statistics;

  bool operator==(const Summary&) const = default;
};

nlohmann::json to_json(const DiffTable& table);
nlohmann::json to_json(const Summary& summary);
// Errors: kCorrupt.
Result<Summary> parse_summary(const nlohmann::json& json);

}  // namespace helium::diff
