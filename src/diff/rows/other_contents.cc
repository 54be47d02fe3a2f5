#include "diff/rows/other_contents.h"

#include <fmt/format.h>

#include <algorithm>

#include "diff/base/queries.h"
#include "diff/base/quote.h"

namespace helium::diff::rows {
namespace {

constexpr const char* kLargeObjectFiles = R"(
  SELECT pg_relation_filenode('pg_largeobject'), pg_relation_filenode('pg_largeobject_metadata'))";
constexpr const char* kLargeObjectChecksum = R"(
  SELECT count(*), sum(hashtextextended(concat(oid, lomowner, lomacl, sha256(lo_get(oid))), 0))
  FROM pg_largeobject_metadata)";

// The extension's script has written its rows in the same transaction as the table's dependency on the extension.
constexpr const char* kHasRowsOfUsers = R"(
  SELECT EXISTS (SELECT FROM {} WHERE NOT xmin = (
    SELECT xmin FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = {} AND deptype = 'e')))";

Result<bool> do_large_objects_differ(Session& a, Session& b, const PlanInput& input) {
  if (!input.a.has_large_objects && !input.b.has_large_objects) return false;
  HELIUM_ASSIGN(const Row files_of_a, a.query_one(kLargeObjectFiles));
  HELIUM_ASSIGN(const Row files, b.query_one(kLargeObjectFiles));
  if (files.values == files_of_a.values && !input.changes.may_differ(input.b.database, files.oid(0)) &&
      !input.changes.may_differ(input.b.database, files.oid(1)))
    return false;
  HELIUM_ASSIGN(const std::optional<std::string> in_a, try_read_line(a, kLargeObjectChecksum));
  HELIUM_ASSIGN(const std::optional<std::string> in_b, try_read_line(b, kLargeObjectChecksum));
  return !in_a || in_a != in_b;
}

bool may_refer_to_large_objects(const TablePlan& plan) {
  return std::ranges::any_of(plan.table.columns, [](const DiffColumn& column) {
    return column.type == "oid" || column.type == "oid[]" || column.type.ends_with(".lo");
  });
}

}  // namespace

Status examine_other_contents(Session& a, Session& b, const PlanInput& input, Plan& plan) {
  std::erase_if(plan.not_compared, [](const NotCompared& entry) { return entry.kind == "large_objects"; });
  if (input.table_filters.empty() || std::ranges::any_of(plan.tables, may_refer_to_large_objects)) {
    HELIUM_ASSIGN(const bool differ, do_large_objects_differ(a, b, input));
    if (differ) plan.not_compared.push_back({"large_objects", "", "Large objects were changed, or cannot be read."});
  }
  for (const auto& [oid, table] : input.b.relations) {
    if (!table.is_in_extension) continue;
    const auto entry = std::ranges::find(plan.not_compared, table.name.display_name(), &NotCompared::name);
    if (entry == plan.not_compared.end() || entry->kind != "extension_table") continue;
    HELIUM_ASSIGN(
        const std::optional<std::string> has_rows,
        try_read_line(b, fmt::format(kHasRowsOfUsers, quote_qualified(table.name.schema, table.name.name), oid)));
    if (has_rows == "t") *entry = {"table", entry->name, "It belongs to a new extension, and has rows of users."};
    if (has_rows) continue;
    HELIUM_ASSIGN(const std::optional<std::string> size,
                  try_read_line(b, fmt::format("SELECT pg_relation_size({})", oid)));
    if (table.kind != 'r' || size != "0")
      *entry = {"table", entry->name, "It belongs to a new extension, and cannot be read."};
  }
  return {};
}

}  // namespace helium::diff::rows
