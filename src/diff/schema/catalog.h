// The schema of one database as plain values. docs/reference/schema-diff.md lists the objects and their properties.
//
// Every object has the same shape, so matching, comparing and merging need no code for each kind. Names are not quoted.
// SQL text comes from PostgreSQL's pg_get_*def() functions, and qualifies every name that is not in pg_catalog.

#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"

namespace helium::diff::schema {

// A migration creates objects in this order, unless a dependency requires another one.
enum class Kind {
  kSchema,
  kExtension,
  kEnum,
  kEnumValue,
  kDomain,
  kComposite,
  kSequence,
  kFunction,
  kProcedure,
  kTable,
  kColumn,  // of a table, a view, a materialized view or a composite type
  kDefault,
  kConstraint,  // of a table or a domain
  kIndex,
  kView,
  kMaterializedView,
  kStatistics,
  kTrigger,
  kRule,
  kPolicy,
  kPublication,
  kPublicationMember,
  kDefaultPrivileges,
  // Its detail "type" says what it is. A migration can create it only if it has the detail "statement".
  kOther,
};

std::string_view to_string(Kind kind);  // such as "materialized view"
std::optional<Kind> parse_kind(std::string_view name);

using ObjectId = size_t;  // a position in Catalog::objects
inline constexpr ObjectId kNone = SIZE_MAX;
using Properties = std::map<std::string, std::string, std::less<>>;

struct Object {
  Kind kind = Kind::kOther;
  uint32_t oid = 0;    // For a column, this is the OID of the relation.
  int32_t number = 0;  // the attnum of a column, or the position of an enum value
  // The schema, or the object that this one is a part of. A default is a part of its column.
  ObjectId parent = kNone;
  std::string name;  // empty for a default and for a publication member
  // The compared facts, such as "type" or "owner". A property with its default value is absent.
  Properties properties;
  // For a property whose text contains names, a hash of its stored form, which contains OIDs. A rename of another
  // object changes the text but not the hash. The hash is empty if it is not known.
  Properties fingerprints;
  Properties details;                  // facts that a migration needs, but that are not compared
  std::vector<ObjectId> dependencies;  // sorted
  // The column that owns a sequence, the table that a partition is attached to, the index or constraint that the one of
  // a partition is attached to, the table that a foreign key refers to, or the table or schema that is published.
  ObjectId link = kNone;

  // These return an empty string for what is absent.
  const std::string& get(std::string_view property) const;
  const std::string& detail(std::string_view key) const;
  bool has(std::string_view property) const { return properties.contains(property); }
  bool has_detail(std::string_view key) const { return details.contains(key); }

  bool operator==(const Object&) const = default;
};

// Objects whose definitions an ordinary role cannot read, or that are not a part of the schema.
struct SkippedObjects {
  std::string kind, reason;
  std::string fingerprint = {};  // If two catalogs have the same one, and it is not empty, these objects do not differ.
  bool operator==(const SkippedObjects&) const = default;
};

struct Catalog {
  int major_version = 0;
  std::vector<Object> objects;
  std::vector<SkippedObjects> skipped;
  std::map<std::string, uint32_t> merges{};  // The transactions of the newest rows of helium.merges, by request id.
  uint32_t database = 0;                     // Its OID, or 0 if that is not known.

  const Object& operator[](ObjectId id) const { return objects[id]; }
  size_t size() const { return objects.size(); }

  // Returns the name as SQL writes it, such as public."Order".id or public.f(integer).
  std::string full_name(ObjectId id) const;
  std::string kind_name(ObjectId id) const;  // such as "table" or "operator class"
  std::string describe(ObjectId id) const;   // such as "table public.t"
  ObjectId whole_of(ObjectId id) const;      // the object that a part belongs to, or the object itself if it is no part
  // These return kNone if there is no such object.
  ObjectId schema_of(ObjectId id) const;
  ObjectId root_of(ObjectId table) const;      // the top of its partition tree, which may be the table itself
  ObjectId find_relation(uint32_t oid) const;  // a table or a sequence. This takes linear time.
  // Returns the tables that a table is a partition of or inherits from, at any level.
  std::vector<ObjectId> ancestors_of(ObjectId table) const;

  bool operator==(const Catalog&) const = default;
};

// Finds objects by what they refer to. Each list is indexed by ObjectId.
struct CatalogIndex {
  explicit CatalogIndex(const Catalog& catalog);
  ObjectId find_part(ObjectId parent, Kind kind, std::string_view name) const;  // or kNone
  std::vector<ObjectId> parts_of(ObjectId parent, Kind kind) const;
  std::vector<ObjectId> partition_tree(ObjectId table) const;  // the table and its partitions, parents first
  ObjectId parent_column(ObjectId column) const;               // the one that it is inherited from, or kNone
  // Returns the attmissingval of a column, which is the value that ADD COLUMN gave to the existing rows. For a
  // partitioned table, it is the least text among its partitions, as is DiffColumn::fill. The partitions in
  // `left_out` do not count, and neither do their own partitions.
  std::optional<std::string> missing_value(ObjectId column, const std::set<ObjectId>& left_out = {}) const;
  // Returns whether a table that the column is inherited from, at any level, has another attmissingval for it.
  bool has_ancestor_with_other_value(ObjectId column) const;

  const Catalog& catalog;
  std::vector<std::vector<ObjectId>> parts;  // ordered by kind, number and name
  std::vector<std::vector<ObjectId>> dependents;
  std::vector<std::vector<ObjectId>> linked;
};

// Returns whether an object of this kind can only exist as a part of another object that is not a schema.
bool is_part(Kind kind);
inline bool is_routine(Kind kind) { return kind == Kind::kFunction || kind == Kind::kProcedure; }
inline bool is_view(Kind kind) { return kind == Kind::kView || kind == Kind::kMaterializedView; }
bool is_table_column(const Catalog& catalog, ObjectId id);
bool is_foreign_key(const Object& object);
// Returns whether the object is a column, an index or a constraint that follows one of a parent table.
bool is_inherited(const Object& object);

nlohmann::json to_json(const Catalog& catalog);
// Errors: kCorrupt, also if a reference is out of range or if the references cannot come from PostgreSQL.
Result<Catalog> parse_catalog(const nlohmann::json& json);
// Checks the references in the same way.
Status check_references(const Catalog& catalog);

}  // namespace helium::diff::schema
