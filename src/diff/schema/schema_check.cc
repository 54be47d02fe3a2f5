// The members of SchemaMerge that examine the target after the scripts.

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "diff/schema/schema_merge.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

const Fork kSameDatabase{.is_linear = true};

std::string shown_value(const Catalog& catalog, ObjectId id, const std::string& property) {
  constexpr size_t kMaxBytes = 300;
  const Object& object = catalog[id];
  if (property == "link") return object.link == kNone ? "not set" : catalog.describe(object.link);
  if (!object.has(property)) return "not set";
  const std::string& text = object.get(property);
  if (text.size() <= kMaxBytes) return "\"" + text + "\"";
  size_t end = kMaxBytes;
  while (end > 0 && (text[end] & 0xC0) == 0x80) --end;  // Do not cut a UTF-8 character.
  return "\"" + text.substr(0, end) + "...\"";
}

// Returns whether dropping the object and creating it again loses data.
bool holds_data(const Catalog& catalog, ObjectId id) {
  const Object& object = catalog[id];
  if (object.kind == Kind::kTable) return true;
  return object.kind == Kind::kColumn && catalog[object.parent].kind == Kind::kTable && !object.has("generated");
}

// Returns the relation of a column, and any other object itself.
ObjectId table_of(const Catalog& catalog, ObjectId id) {
  return catalog[id].kind == Kind::kColumn ? catalog[id].parent : id;
}

// Returns the files of a table and of its partitions. They change when PostgreSQL rewrites the table.
std::set<std::string> files_of(const CatalogIndex& index, ObjectId table) {
  std::set<std::string> files;
  for (const ObjectId id : index.partition_tree(table))
    if (!index.catalog[id].has("partition key")) files.insert(index.catalog[id].detail("file"));
  return files;
}

}  // namespace

bool SchemaMerge::needs_check() const {
  // The target may have a new column already, but with another value in its rows.
  for (ObjectId id = 0; id < source_.b.size(); ++id)
    if (source_.b[id].kind == Kind::kColumn && source_.matching.to_a[id] == kNone) return true;
  return has_changes();
}

Comparison SchemaMerge::compare_with_merged(const Catalog& migrated) const {
  Comparison actual{.a = merged_.b, .b = migrated};
  for (ObjectId id = 0; id < actual.a.size(); ++id) {
    // A generated column may be created again, so it is found by its name.
    const ObjectId old = merged_.matching.to_a[id];
    if (actual.a[id].has("generated") || (old != kNone && merged_.a[old].has("virtual"))) actual.a.objects[id].oid = 0;
  }
  actual.matching = match(actual.a, actual.b, kSameDatabase);
  return actual;
}

MergedIdentities SchemaMerge::identities(const Catalog& migrated, const IdentityOptions& options) const {
  const Comparison actual = compare_with_merged(migrated);
  const auto in_result = [&](ObjectId merged) { return merged == kNone ? kNone : actual.matching.to_b[merged]; };
  // These take an object of the base, or kNone.
  const auto is_created_again_in = [](const Comparison& side, ObjectId id) {
    return id != kNone && side.matching.to_b[id] != kNone && is_created_again(side.b, side.matching.to_b[id]);
  };
  const auto is_left_out_new_table = [&](ObjectId id) {
    return is_created_again_in(source_, id) && (options.only_migrates || !selection_.a[table_of(source_.a, id)]);
  };
  const auto is_unaccepted_new_table = [&](ObjectId id) {
    return is_created_again_in(target_, id) && !options.accepted_tables.contains(target_.matching.to_b[id]);
  };
  // A later script can change an inherited column only together with its parent's, so it follows that one's choice.
  const CatalogIndex source_index(source_.b);
  const auto is_unpaired_column = [&](ObjectId id) {
    if (!is_dropped_in_target(id)) return false;
    while (source_index.parent_column(id) != kNone) id = source_index.parent_column(id);
    return !paired_replacements_.contains(id);
  };

  std::vector<ObjectId> to_result(source_.b.size(), kNone), to_source(migrated.size(), kNone);
  for (ObjectId id = 0; id < source_.b.size(); ++id) {
    const ObjectId base = source_.matching.to_a[table_of(source_.b, id)];
    if (is_unpaired_column(id) || is_left_out_new_table(base) || is_unaccepted_new_table(base)) continue;
    to_result[id] = in_result(from_source_[id]);
    if (to_result[id] != kNone) to_source[to_result[id]] = id;
  }
  MergedIdentities found;
  std::vector<ObjectId> base_to_source = source_.matching.to_b;
  for (ObjectId id = 0; id < source_.a.size(); ++id) {
    const ObjectId table = table_of(source_.a, id), in_target = target_.matching.to_b[id];
    if (is_left_out_new_table(table)) base_to_source[id] = kNone;
    if (base_to_source[id] != kNone || is_unaccepted_new_table(table)) continue;
    const ObjectId result = in_target == kNone ? kNone : in_result(merged_.matching.to_b[in_target]);
    // A column without an entry would follow the entry of its table.
    if (result != kNone || (id != table && found.retained.contains(address_of(source_.a[table]))))
      found.retained[address_of(source_.a[id])] = result == kNone ? Identities::kAbsent : address_of(migrated[result]);
  }
  const uint32_t shared_below = std::min(source_.shared_below(), target_.shared_below());
  found.source_to_target = list_identities(source_.b, migrated, to_result, shared_below);
  found.base_to_source = options.is_target_base ? list_identities(migrated, source_.b, to_source, shared_below)
                                                : list_identities(source_.a, source_.b, base_to_source, shared_below);
  return found;
}

std::vector<Problem> SchemaMerge::check(const Catalog& migrated, std::string_view scripts) const {
  const Comparison actual = compare_with_merged(migrated);
  const Catalog& expected = actual.a;

  std::vector<Problem> problems;
  std::vector<bool> is_lost(expected.size());
  for (ObjectId id = 0; id < expected.size(); ++id) {
    const ObjectId found = actual.matching.to_b[id];
    is_lost[id] =
        found == kNone || (holds_data(expected, id) && expected[id].oid != 0 && !actual.matching.is_by_oid[id]);
  }
  for (ObjectId id = 0; id < expected.size(); ++id) {
    const Object& object = expected[id];
    const ObjectId found = actual.matching.to_b[id], old = merged_.matching.to_a[id];
    const auto add = [&](const std::string& message) { problems.push_back({expected.describe(id), message}); };
    if ((is_part(object.kind) && is_lost[object.parent]) || is_inherited(object)) continue;
    if (is_lost[id]) {
      add(old == kNone ? fmt::format("The source has {}, but the scripts do not create it.", expected.describe(id))
                       : fmt::format("The scripts drop {}, which the source did not drop.", merged_.a.describe(old)));
      continue;
    }
    if (actual.is_renamed(id) || actual.is_moved(id))
      add(fmt::format("After the scripts, {} must be named {}.", migrated.describe(found), expected.full_name(id)));
    std::set<std::string> properties{"link"};
    for (const auto& [property, value] : object.properties) properties.insert(property);
    // The scripts may set more than the source did, but they must remove what the source has removed.
    if (old != kNone)
      for (const auto& [property, value] : merged_.a[old].properties) properties.insert(property);
    for (const std::string& property : properties) {
      if (property == "not null name" || !actual.differs(id, property)) continue;
      // The type of a view's column follows the types of the columns that the view reads.
      if (object.kind == Kind::kColumn && is_view(expected[object.parent].kind) &&
          (property == "type" || property == "collation"))
        continue;
      const bool has_names = object.fingerprints.contains(property);
      if (has_names && object.has_detail("stale")) continue;
      // PostgreSQL does not always print a definition in the form in which it has read it.
      const bool is_written = !actual.matching.is_by_oid[id] && object.kind != Kind::kColumn;
      if (has_names && is_written && property == "definition" && scripts.contains(object.get(property)) &&
          (object.kind == Kind::kConstraint || object.kind == Kind::kIndex || is_view(object.kind) ||
           object.kind == Kind::kPolicy))
        continue;
      add(fmt::format("After the scripts, the property \"{}\" of {} is {}, but it must be {}.", property,
                      expected.describe(id), shown_value(migrated, found, property),
                      shown_value(expected, id, property)));
    }
  }

  // What the source has dropped must be gone. Unless it holds data, it may serve as the object that takes its place.
  const Matching survivors = match(merged_.a, migrated, kSameDatabase);
  const auto remains = [&](ObjectId id) {
    if (merged_.matching.to_b[id] != kNone || survivors.to_b[id] == kNone) return false;
    const ObjectId base = target_.matching.to_a[id];
    const bool has_old_data =
        holds_data(merged_.a, id) && survivors.is_by_oid[id] && base != kNone && target_.matching.is_by_oid[base];
    return has_old_data || actual.matching.to_a[survivors.to_b[id]] == kNone;
  };
  for (ObjectId id = 0; id < merged_.a.size(); ++id) {
    const Object& object = merged_.a[id];
    if (!remains(id) || is_inherited(object) || (is_part(object.kind) && remains(object.parent))) continue;
    problems.push_back({merged_.a.describe(id),
                        fmt::format("The source dropped {}, but the scripts do not.", merged_.a.describe(id))});
  }
  check_existing_rows(actual, problems);
  return problems;
}

// The diff does not list the rows that have a new column's attmissingval. So the target's rows must get the same value.
void SchemaMerge::check_existing_rows(const Comparison& actual, std::vector<Problem>& problems) const {
  const Catalog &source = source_.b, &migrated = actual.b;
  const CatalogIndex base_index(source_.a), source_index(source), target_index(merged_.a), migrated_index(migrated);
  // The diff has each separate partition as a table of its own, and its value does not count for its root.
  const std::set<uint32_t> separate = find_separate_partitions(source_, selection_).b;
  const std::set<ObjectId> placed = find_placed_tables(source_);
  std::set<ObjectId> placed_in_target;
  for (const ObjectId id : placed)
    if (from_source_[id] != kNone) placed_in_target.insert(actual.matching.to_b[from_source_[id]]);
  for (ObjectId id = 0; id < source.size(); ++id) {
    const Object& column = source[id];
    if (column.kind != Kind::kColumn || !holds_data(source, id) || source_.matching.to_a[id] != kNone) continue;
    const ObjectId base_table = source_.matching.to_a[column.parent], merged = from_source_[id];
    if (base_table == kNone || merged == kNone) continue;
    if (source[column.parent].link != kNone && !separate.contains(source[column.parent].oid)) continue;
    const ObjectId found = actual.matching.to_b[merged];
    const ObjectId target_table = merged_.matching.to_a[merged_.b[merged].parent];
    if (found == kNone || target_table == kNone) continue;
    const std::optional<std::string> wanted = source_index.missing_value(id, placed),
                                     got = migrated_index.missing_value(found, placed_in_target);
    if (wanted == got) continue;

    // A rewrite stores the value in each row and clears attmissingval, so the value cannot be compared here.
    const bool was_in_target = merged_.matching.to_a[merged] != kNone;
    const auto earlier_files = was_in_target ? files_of(base_index, base_table) : files_of(target_index, target_table);
    if (!got && files_of(migrated_index, migrated[found].parent) != earlier_files) continue;
    const bool is_source_rewritten = files_of(source_index, column.parent) != files_of(base_index, base_table);
    if (!wanted && is_source_rewritten && (was_in_target || column.has("not null"))) continue;
    // Both sides have run the same migration, and a default such as now() gave each its own value.
    const ObjectId value = source_index.find_part(id, Kind::kDefault, "");
    if (was_in_target && wanted && got && value != kNone) {
      const std::string& expression = source[value].get("definition");
      if (expression.contains("()") || expression.contains("CURRENT_") || expression.starts_with("LOCALTIME")) continue;
    }
    problems.push_back(
        {source.describe(id),
         fmt::format("The existing rows got the value {} for {} in the source, but they get {} in the target.",
                     quote_literal(wanted), source.describe(id), quote_literal(got))});
  }
}

}  // namespace helium::diff::schema
