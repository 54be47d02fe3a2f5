// The SQL that reads a catalog. Source: "System Catalogs" in the manuals of PostgreSQL 14 to 19.
//
// The queries identify an object by an address, such as "pg_proc:16400", or "pg_class:16384:2" for a column.

#pragma once

#include <set>
#include <string>

namespace helium::diff::schema {

// Returns a row for each object: its address, the name of its Kind, its OID, its number, the address of its parent, its
// name, the address of its link, and JSON objects with its properties, fingerprints and details. In those, null and
// false stand for an absent entry. If `kinds` has names of kinds, objects of other kinds may be left out.
std::string objects_query(int major_version, const std::set<std::string>& kinds = {});

// Returns the address of an object, the address of what it depends on, and pg_depend.deptype.
extern const char kDependenciesQuery[];

// Returns one row that tells whether there are subscriptions, user mappings, security labels, and a readable table
// helium.reserved_ids. It also has two hashes, which can be NULL: one of the database's own settings and privileges,
// and one of what was changed in the members of extensions after their installation. The last column is the database's
// OID.
std::string presence_query();

}  // namespace helium::diff::schema
