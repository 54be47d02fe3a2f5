#include "diff/schema/read_catalog.h"

#include <algorithm>
#include <tuple>
#include <unordered_map>

#include "common/base/failpoint.h"
#include "diff/schema/catalog_queries.h"
#include "common/base/text/json.h"

namespace helium::diff::schema {
namespace {

// The columns of objects_query().
enum Field { kAddress, kKind, kOid, kNumber, kParent, kName, kLink, kProperties, kFingerprints, kDetails };

Properties parse_properties(const std::string& text) {
  Properties properties;
  const auto json = try_parse_json(text);
  if (!json.is_object()) return properties;
  for (const auto& [key, value] : json.items()) {
    if (value.is_string()) properties[key] = value.get<std::string>();
    if (value.is_number()) properties[key] = value.dump();
    if (value == true) properties[key] = "yes";
  }
  return properties;
}

// Turns addresses into objects.
class Addresses {
 public:
  void add(const std::string& address, ObjectId id) { objects_[address] = id; }
  // Makes `address` stand for `whole`, unless it is an object itself. For example, an array type stands for its element
  // type, and a member of an extension stands for the extension.
  void add_alias(const std::string& address, const std::string& whole) { aliases_.emplace(address, whole); }

  ObjectId find(const std::string& address) const {
    const auto found = objects_.find(address);
    return found == objects_.end() ? kNone : found->second;
  }
  ObjectId resolve(std::string address) const {
    for (int step = 0; step < 8; ++step) {
      if (const ObjectId id = find(address); id != kNone) return id;
      if (const auto alias = aliases_.find(address); alias != aliases_.end()) {
        address = alias->second;
      } else if (std::ranges::count(address, ':') == 2) {
        address.resize(address.rfind(':'));  // A column that is not in the catalog stands for its relation.
      } else {
        break;
      }
    }
    return kNone;
  }

 private:
  std::unordered_map<std::string, ObjectId> objects_;
  std::unordered_map<std::string, std::string> aliases_;
};

// Adds the objects, parents first. It leaves out those whose parent is missing, such as the tables of the schema
// "helium" and the indexes of an extension's table. Returns the row of each object.
Result<std::vector<const Row*>> add_objects(const std::vector<Row>& rows, Catalog& catalog, Addresses& addresses) {
  std::vector<std::pair<Kind, const Row*>> sorted;
  for (const Row& row : rows) {
    const std::optional<Kind> kind = parse_kind(row.text(kKind));
    if (!kind) return fail(ErrorCode::kCorrupt, "read the catalog: the server returned an unknown kind of object");
    sorted.emplace_back(*kind, &row);
  }
  std::ranges::sort(sorted, {}, [](const auto& entry) {
    const auto& [kind, row] = entry;
    return std::tuple(kind != Kind::kSchema, is_part(kind), kind, row->oid(kOid), row->number(kNumber));
  });
  std::vector<const Row*> sources;
  for (const auto& [kind, row] : sorted) {
    Object object{.kind = kind,
                  .oid = row->oid(kOid),
                  .number = static_cast<int32_t>(row->number(kNumber)),
                  .parent = addresses.find(row->text(kParent)),
                  .name = row->text(kName),
                  .properties = parse_properties(row->text(kProperties)),
                  .fingerprints = parse_properties(row->text(kFingerprints)),
                  .details = parse_properties(row->text(kDetails))};
    if (object.parent == kNone && !row->is_null(kParent)) continue;
    if (kind == Kind::kPublicationMember && addresses.find(row->text(kLink)) == kNone) continue;
    std::erase_if(object.fingerprints, [&](const auto& entry) { return !object.has(entry.first); });
    addresses.add(row->text(kAddress), catalog.size());
    catalog.objects.push_back(std::move(object));
    sources.push_back(row);
  }
  return sources;
}

void add_dependencies(const std::vector<Row>& rows, Catalog& catalog, const Addresses& addresses) {
  for (const Row& row : rows) {
    const std::string& address = row.text(0);
    ObjectId id = addresses.find(address);
    // The rule of a view, the index of a constraint and the expression of a generated column count as their owner.
    if (id == kNone && !address.starts_with("pg_constraint:") && !address.starts_with("pg_trigger:")) {
      id = addresses.resolve(address);
      if (id != kNone && (catalog[id].kind == Kind::kExtension || catalog[id].kind == Kind::kTable)) continue;
    }
    const ObjectId needed = addresses.resolve(row.text(1));
    if (id == kNone || needed == kNone || needed == id) continue;
    Object& object = catalog.objects[id];
    if (needed == object.parent || needed == object.link || catalog[needed].parent == id) continue;
    object.dependencies.push_back(needed);
  }
  for (Object& object : catalog.objects) {
    std::ranges::sort(object.dependencies);
    object.dependencies.erase(std::ranges::unique(object.dependencies).begin(), object.dependencies.end());
  }
}

// `helium branch create --reserve-ids` limits the sequences of a branch. That is not a change of the user's schema.
Status restore_sequence_limits(Session& session, Catalog& catalog, const Addresses& addresses) {
  HELIUM_ASSIGN(const auto rows,
                session.query("SELECT sequence::oid, reserved_limit, original_limit FROM helium.reserved_ids"));
  for (const Row& row : rows) {
    const ObjectId id = addresses.find("pg_class:" + row.text(0));
    if (id == kNone || catalog[id].kind != Kind::kSequence) continue;
    Object& sequence = catalog.objects[id];
    std::string& limit = sequence.properties[sequence.get("increment").starts_with('-') ? "minimum" : "maximum"];
    if (limit == std::to_string(row.number(1))) limit = std::to_string(row.number(2));
  }
  return {};
}

Status read_merge_transactions(Session& session, Catalog& catalog) {
  HELIUM_ASSIGN(const auto readable, session.query(R"(
    SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
    WHERE nspname = 'helium' AND relname = 'merges' AND attname = 'request_id' AND relkind = 'r' AND NOT relrowsecurity
      AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))"));
  if (readable.empty()) return {};
  HELIUM_ASSIGN(
      const auto rows,
      session.query(
          "SELECT left(concat(request_id), 100), xmin FROM ONLY helium.merges ORDER BY age(xmin), 1 LIMIT 1000"));
  for (const Row& row : rows) catalog.merges[row.text(0)] = row.oid(1);
  return {};
}

}  // namespace

Result<Catalog> read_catalog(Session& session) {
  Catalog catalog{.major_version = session.major_version()};
  HELIUM_ASSIGN(const auto objects, session.query(objects_query(catalog.major_version)));
  HELIUM_ASSIGN(const auto dependencies, session.query(kDependenciesQuery));
  HELIUM_ASSIGN(const Row present, session.query_one(presence_query()));
  if (!failpoint_is_set(Failpoint::kDatabasesAreCopies)) catalog.database = present.oid(6);

  Addresses addresses;
  HELIUM_ASSIGN(const auto sources, add_objects(objects, catalog, addresses));
  for (const Row& row : dependencies)
    if (row.text(2) == "i" || row.text(2) == "e") addresses.add_alias(row.text(0), row.text(1));
  for (ObjectId id = 0; id < catalog.size(); ++id) {
    const ObjectId link = addresses.resolve(sources[id]->text(kLink));
    if (link != kNone && catalog[link].kind != Kind::kExtension && catalog[link].kind != Kind::kOther)
      catalog.objects[id].link = link;
    // The identity column may be one of a foreign table, whose columns are not in the catalog.
    if (catalog[id].link == kNone) catalog.objects[id].properties.erase("identity");
  }
  add_dependencies(dependencies, catalog, addresses);
  HELIUM_TRY(check_references(catalog));

  const std::string has_passwords = "Their options can contain passwords.";
  if (present.boolean(0)) catalog.skipped.push_back({"subscriptions", has_passwords});
  if (present.boolean(1)) catalog.skipped.push_back({"user_mappings", has_passwords});
  if (present.boolean(2)) catalog.skipped.push_back({"security_labels", "The diff does not read security labels."});
  if (!present.is_null(4))
    catalog.skipped.push_back(
        {"database_settings", "The settings, the privileges or the comment of the database differ.", present.text(4)});
  if (!present.is_null(5))
    catalog.skipped.push_back({"extension_members",
                               "Schemas, tables or functions of an extension were changed after it was installed.",
                               present.text(5)});
  if (present.boolean(3)) HELIUM_TRY(restore_sequence_limits(session, catalog, addresses));
  HELIUM_TRY(read_merge_transactions(session, catalog));
  return catalog;
}

}  // namespace helium::diff::schema
