// Writes changes of one table with a few statements, in the open transaction of the target.
//
// Errors: those of the session, except for rejected statements.

#pragma once

#include <span>
#include "follower/logical/pgoutput.h"
#include "follower/logical/tables.h"

namespace helium::follower::logical {

// Returns false if the changes do not fit the table's rows, for example if an updated row is missing. Some of them may
// have been written then. combine_changes() has the preconditions.
Result<bool> write_changes(Session& target, const Table& table, std::span<const RowChange> changes);

// Collects rows of texts for a FROM clause.
class TextRows {
 public:
  void add(size_t column, const Field& field);
  // Returns the table v, whose columns are k0, k1 and so on. It must not be empty.
  std::string sql() const;
  bool empty() const { return arrays_.empty(); }

 private:
  std::vector<std::string> arrays_;
};

}  // namespace helium::follower::logical
