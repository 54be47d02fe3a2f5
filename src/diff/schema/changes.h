// The list of schema changes that users see. It is pure.

#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "diff/schema/matching.h"
#include "diff/schema/selection.h"

namespace helium::diff::schema {

// The JSON form is an object with these members. It leaves out the empty ones.
struct SchemaChange {
  std::string change;  // "added", "removed" or "changed"
  std::string kind;
  std::string name;      // in B, unless the object was removed
  std::string old_name;  // if the object was renamed, or moved to another schema
  // For an added or a removed object, this is the statement that creates it, followed by lines "property: value" for
  // what the statement does not set. For a changed object, it has only what has changed.
  std::string old_definition, new_definition;

  bool operator==(const SchemaChange&) const = default;
};

// Lists the changes, with those of a table next to each other. The list leaves out the parts of a removed object, the
// columns of an added one, and what a partition only inherits.
std::vector<SchemaChange> list_changes(const Comparison& comparison, const Scope& scope = {});

nlohmann::json to_json(const std::vector<SchemaChange>& changes);

}  // namespace helium::diff::schema
