// A name that selects tables for a diff. It is "table" or "schema.table". Without a schema, it selects the tables of
// that name in all schemas. It is pure.
//
// The name is read as in SQL, so it is folded to lower case unless it is in double quotes. It also selects a table
// whose name is exactly this text, so that a name can be copied from a summary.

#pragma once

#include <string>
#include <vector>

#include "diff/file/summary.h"

namespace helium::diff::rows {

class TableFilter {
 public:
  explicit TableFilter(std::string text);
  bool selects(const Relation& relation) const;

 private:
  std::string text_;
  std::vector<std::string> parts_;
};

}  // namespace helium::diff::rows
