// Decides which objects of a source the target gets, and how its schema changes. It is pure.

#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>
#include "diff/schema/migration.h"

namespace helium::follower::logical {

using diff::schema::Catalog;

// Returns whether the name is that of a role of PostgreSQL or Helium, whose rights a source must not get.
bool is_reserved_role(std::string_view name);

struct TargetAbilities {
  std::string own_schema;                           // Helium's schema on the source.
  std::string owner;                                // This quoted role gets the objects of reserved roles.
  std::map<std::string, std::string> extensions{};  // The version of each extension that the target can have.
};

// Removes the objects that an ordinary role cannot create, and all that depend on them. Returns their descriptions.
// Publications, tablespaces, invalid indexes and Helium's own objects are removed without mention.
std::vector<std::string> limit_catalog(Catalog& catalog, const TargetAbilities& target);

struct SchemaPlan {
  diff::schema::Migration migration;
  std::set<uint32_t> copied_tables;  // The migration may not give their rows the values that the source has.
};

// `before` is an earlier catalog of the source, or else the target's own catalog without tables.
enum class CatalogOrigin { kSource, kTarget };
SchemaPlan plan_schema(const Catalog& before, CatalogOrigin origin, const Catalog& after);

}  // namespace helium::follower::logical
