// The facts of one state's catalog that decide how its rows are stored and printed. They are plain values.
//
// They cover all permanent and unlogged relations of users, except those in Helium's own schema `helium`.

#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/summary.h"
#include "diff/rows/changed_files.h"

namespace helium::diff::rows {

struct ColumnFacts {
  int number = 0;  // attnum
  std::string name;
  uint32_t type = 0;
  std::string type_name;
  // The value of this column in a tuple that was written before the column was added (attmissingval).
  Value missing_value;
  bool is_stored_generated = false;
  bool is_virtual = false;
  bool is_identity_always = false;
  std::vector<uint32_t> sequences;  // those that the column owns, or that its default uses
};

// A primary key, or a unique index on NOT NULL columns that has no expression and no predicate.
struct KeyFacts {
  bool is_primary = false;
  std::vector<int> columns;  // attnums
};

struct RelationFacts {
  Relation name;
  char kind = 'r';  // relkind: r, p, f, m or S
  bool is_unlogged = false;
  bool is_heap = true;
  bool is_in_extension = false;
  bool is_in_tree = false;  // It has a parent or a child, through partitioning or inheritance.
  FileId file;
  int column_count = 0;              // relnatts, which includes the dropped columns
  uint32_t parent = 0;               // the partitioned table, if this is a partition
  std::vector<uint32_t> partitions;  // the direct ones
  std::vector<ColumnFacts> columns;  // without the dropped ones, in order
  std::vector<KeyFacts> keys;        // the best first
  // Only a foreign table has these, because the catalog of the schema has the parents of all other tables.
  std::vector<uint32_t> foreign_parents;

  bool is_table() const { return kind == 'r' || kind == 'p'; }
  // These return null if there is no such column.
  const ColumnFacts* column_named(std::string_view column_name) const;
  const ColumnFacts* column_numbered(int number) const;
};

// What the text of a type's values depends on, apart from their bytes.
struct TypeFacts {
  std::string output_function;
  // The types that it is made of. Those of a composite type have their attnum, and all others have 0.
  std::vector<std::pair<int, uint32_t>> parts;
  std::map<uint32_t, std::string> labels;  // of an enum, by OID
};

struct StateFacts {
  uint32_t database = 0;
  bool has_large_objects = false;
  std::map<uint32_t, RelationFacts> relations;  // by OID
  std::map<uint32_t, TypeFacts> types;          // those that the columns use, directly or not

  // Returns the relations that store the rows of a table: its leaf partitions, or else the table itself.
  std::vector<const RelationFacts*> leaves_of(const RelationFacts& table) const;
};

// Errors: those of the session.
Result<StateFacts> read_state_facts(Session& session);

}  // namespace helium::diff::rows
