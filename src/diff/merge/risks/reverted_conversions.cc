#include "diff/merge/risks/reverted_conversions.h"

#include <fmt/format.h>

#include "diff/base/queries.h"

namespace helium::diff::merge {
namespace {

// pg_partition_tree() would lock the partitions.
constexpr const char* kSelectColumnVersions = R"(
  SELECT root, attnum, root::regclass, quote_ident(attname), concat(atttypid, ' ', atttypmod), a.xmin, files
  FROM (SELECT coalesce(pg_partition_root(oid)::oid, oid) AS root, md5(array_agg(relfilenode ORDER BY oid)::text) AS files
        FROM pg_class WHERE oid >= 16384 AND relkind = 'r' GROUP BY 1) t
  JOIN pg_attribute a ON attrelid = root AND attnum > 0 AND NOT attisdropped)";

constexpr const char* kHasNonzeroValue = R"(SELECT EXISTS (SELECT FROM {} WHERE concat({}) COLLATE "C" ~ '[^0.:$ ]'))";

}  // namespace

Result<ColumnVersions> read_column_versions(Session& session) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kSelectColumnVersions));
  ColumnVersions versions;
  for (const Row& row : rows)
    versions[{row.oid(0), row.number(1)}] = {row.text(2), row.text(3), row.text(4), row.text(5), row.text(6)};
  return versions;
}

Result<std::set<ColumnAddress>> find_reverted_conversions(Session& target, Session& base,
                                                          const ColumnVersions& before) {
  HELIUM_ASSIGN(const ColumnVersions after, read_column_versions(target));
  std::set<ColumnAddress> reverted;
  for (const auto& [address, now] : after) {
    if (!before.contains(address)) continue;
    const ColumnVersion& old = before.at(address);
    // A conversion to the same type shows only as a new row in pg_attribute and a new file. The columns that follow a
    // converted one can look the same, so those that the target does not use either must not stop the undo.
    if (old.type == now.type && (old.xmin == now.xmin || old.files == now.files)) continue;
    const std::string query = fmt::format(kHasNonzeroValue, now.table, now.name);
    HELIUM_ASSIGN(const std::optional<std::string> in_base, try_read_line(base, query));
    if (in_base == "t") {
      reverted.insert(address);
    } else if (old.type == now.type) {
      HELIUM_ASSIGN(const std::optional<std::string> in_target, try_read_line(target, query));
      if (in_target == "f") reverted.insert(address);
    }
  }
  return reverted;
}

}  // namespace helium::diff::merge
