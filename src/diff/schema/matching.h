// Decides which objects of two catalogs are the same object, and how the two versions of an object differ. It is pure.
//
// An object that existed at the fork has the same OID or column number in both states, so a rename is known exactly.
// After the fork both sides hand out the same numbers to different objects. If merges connect the two states, their
// Identities tell which objects are the same. All others are matched by name.

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "diff/identities/identities.h"
#include "diff/schema/catalog.h"

namespace helium::diff::schema {

// The last state that two states share.
struct Fork {
  uint32_t next_oid = 0;
  uint64_t next_xid = 0;
  bool is_linear = false;  // One state is an ancestor of the other. The numbers are then not needed.
  // Transactions below `next_xid` that were open at the fork. It must have those among unconfirmed_writers().
  std::set<uint32_t> open_xids{};
};

// Returns the full ids of the transactions that began before the fork and wrote a column of a shared table in `own`,
// but no column in `other`. Only the server of `other` knows whether they had committed at the fork.
std::vector<uint64_t> unconfirmed_writers(const Catalog& own, const Catalog& other, const Fork& fork);

// Returns "OID", or "OID:attnum" for a column.
std::string address_of(const Object& object);

struct Matching {
  Matching() = default;
  Matching(size_t a_size, size_t b_size) : to_b(a_size, kNone), to_a(b_size, kNone), is_by_oid(a_size) {}
  void add(ObjectId a, ObjectId b, bool by_oid);

  std::vector<ObjectId> to_b;   // for each object of A, the same object in B, or kNone
  std::vector<ObjectId> to_a;   // the reverse
  std::vector<bool> is_by_oid;  // For each object of A, whether both states have it from the history that they share.
};

// Returns the text that identifies an object among those with the same parent.
std::string name_key(const Object& object);

// Returns true unless the identities lead from A to another database than B, which then only has the name of that one.
bool is_same_database(const Catalog& a, const Catalog& b, const Identities& identities);

// The identities are ignored unless is_same_database(). Without a fork and identities, all objects are matched by name.
// A column that the identities show to be missing in B is not matched by name, because a new column with its name has
// other values.
Matching match(const Catalog& a, const Catalog& b, const std::optional<Fork>& fork,
               const std::optional<Identities>& identities = {});

// Returns the identities from A to B. `to_b` is as in Matching.
Identities list_identities(const Catalog& a, const Catalog& b, const std::vector<ObjectId>& to_b,
                           uint32_t shared_below);
// Returns the identities from the catalog after a migration to the one before it. A new object is never the old one
// with its name, and new tables and columns get Identities::kNew.
Identities list_identities_before_migration(const Catalog& after, const Catalog& before);

// Two catalogs and their matching. The functions take an object of A that has a match.
struct Comparison {
  Catalog a, b;
  Matching matching;

  // Returns the names of the properties that differ, other than through a rename of another object. The list has
  // "link" if Object::link differs.
  std::vector<std::string> changed_properties(ObjectId id) const;
  // Compares one property. Unlike changed_properties(), it accepts equal text that refers to different objects.
  bool differs(ObjectId id, std::string_view property) const;
  bool is_renamed(ObjectId id) const;
  bool is_moved(ObjectId id) const;  // to another schema
  // Returns whether the dependencies of the object in A are those of the object in B.
  bool has_same_dependencies(ObjectId id) const;

  // Returns an OID such that all lower ones were given out in the history that A and B share.
  uint32_t shared_below() const;
};

// Sets the detail "rewritten" of each column of B that ALTER COLUMN ... TYPE may have converted, even to the same type.
// That statement gives the column a new row in pg_attribute, and the table a new file. The detail is "perhaps" if
// something else explains the new row, "perhaps on both sides" if A has a new row too, and otherwise "yes".
//
// It is also "yes" for all columns of a table that B has dropped and created again, because a column with the old name
// may hold other values. Such a table gets the detail "created again". The arguments are those of match().
void mark_rewritten_columns(Comparison& comparison, const std::optional<Fork>& fork,
                            const std::optional<Identities>& identities);

// Takes an object of B, and returns true if it is a table with the detail "created again", or a column of one.
bool is_created_again(const Catalog& b, ObjectId id);

// Returns whether an object of A is a partition that B has dropped or detached from its root, although B has that root.
bool has_left_its_tree(const Comparison& comparison, ObjectId id);

// Returns whether B is not the database that the identities lead to, but has tables with the OIDs of A's because of a
// template. Their column numbers, tuples and files then only seem to continue those of A.
bool is_copy_of_other_database(const Comparison& comparison, const Identities& identities);

// Returns the tables of B that have other parents or bounds than in A, or that are new and have a parent.
std::set<ObjectId> find_placed_tables(const Comparison& comparison);

// Returns whether the columns or enum values that an object has on both sides are in a different order.
bool is_reordered(const Comparison& comparison, const CatalogIndex& a_index, ObjectId id);

}  // namespace helium::diff::schema
