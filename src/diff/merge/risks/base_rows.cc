#include "diff/merge/risks/base_rows.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>

#include "diff/base/job.h"
#include "diff/base/queries.h"
#include "diff/base/quote.h"
#include "diff/schema/sql_text.h"
#include "diff/schema/schema_diff.h"

namespace helium::diff::merge {
namespace {

constexpr int64_t kLargeTableBytes = 16 << 20;
constexpr int64_t kSampleRows = 10000;

constexpr const char* kTableSizes = R"(
  SELECT coalesce(pg_partition_root(oid)::oid, oid), sum(relpages::bigint) * 8192,
         (SELECT oid FROM pg_database WHERE datname = current_database())
  FROM pg_class WHERE relkind = 'r' AND oid >= 16384 GROUP BY 1)";

// The arguments are a query of hashed_rows(), and the sample's size or else the two arrays that the first has returned,
// and whether a missing row counts as changed.
constexpr const char* kReadSample = "SELECT array_agg(key), array_agg(whole) FROM ({} ORDER BY key LIMIT {}) sample";
constexpr const char* kCompareSample = R"(
  WITH sample (key, whole) AS (SELECT * FROM unnest({1}::bigint[], {2}::bigint[])),
       present AS (SELECT DISTINCT * FROM ({0}) hashed WHERE key IN (SELECT key FROM sample))
  SELECT coalesce(avg((p.whole IS NULL)::int), 0) FROM sample s LEFT JOIN present p USING (key, whole)
  WHERE {3} OR s.key IN (SELECT key FROM present))";

std::string hash_expression(const schema::Catalog& catalog, const std::vector<schema::ObjectId>& columns) {
  std::vector<std::string> names;
  for (const schema::ObjectId id : columns) names.push_back(schema::identifier(catalog[id].name));
  return fmt::format("hashtextextended(concat(ROW({})) COLLATE \"C\", 0)", schema::join(names));
}

std::string rows_of_table(const schema::Catalog& catalog, schema::ObjectId table) {
  return (catalog[table].has("partition key") ? "" : "ONLY ") + catalog.full_name(table);
}

// Returns a query for two hashes of each row: "whole" covers `columns`, and "key" all of them but the first.
std::string hashed_rows(const schema::Catalog& catalog, const std::vector<schema::ObjectId>& columns) {
  return fmt::format("SELECT {} AS key, {} AS whole FROM {}",
                     hash_expression(catalog, {columns.begin() + 1, columns.end()}), hash_expression(catalog, columns),
                     rows_of_table(catalog, catalog[columns[0]].parent));
}

// Returns a query for the number of rows and a hash of their `columns`. With `skips_nulls`, it leaves out the rows in
// which the first of them is NULL.
std::string checksum_query(const schema::Catalog& catalog, schema::ObjectId table,
                           const std::vector<schema::ObjectId>& columns, bool skips_nulls = false) {
  return fmt::format(
      "SELECT count(*), sum({}) FROM {}{}", hash_expression(catalog, columns), rows_of_table(catalog, table),
      skips_nulls ? " WHERE num_nulls(" + schema::identifier(catalog[columns.at(0)].name) + ") = 0" : "");
}

std::vector<schema::ObjectId> shared_columns(const schema::Comparison& in_target, schema::ObjectId table) {
  std::vector<schema::ObjectId> columns;
  for (schema::ObjectId id = 0; id < in_target.a.size(); ++id) {
    const schema::Object& column = in_target.a[id];
    if (column.parent == table && column.kind == schema::Kind::kColumn && !column.has("generated") &&
        in_target.matching.to_b[id] != schema::kNone)
      columns.push_back(id);
  }
  return columns;
}

std::vector<schema::ObjectId> with_primary_key(const schema::Comparison& in_target, schema::ObjectId column) {
  const schema::Catalog& base = in_target.a;
  std::vector<schema::ObjectId> columns{column};
  for (const schema::Object& key : base.objects) {
    if (key.parent != base[column].parent || key.kind != schema::Kind::kConstraint || key.detail("type") != "p")
      continue;
    for (const schema::ObjectId id : key.dependencies)
      if (base[id].kind == schema::Kind::kColumn && in_target.matching.to_b[id] != schema::kNone) columns.push_back(id);
  }
  return columns;
}

std::vector<schema::ObjectId> counterparts(const schema::Comparison& in_target, std::vector<schema::ObjectId> objects) {
  for (schema::ObjectId& id : objects) id = in_target.matching.to_b[id];
  return objects;
}

}  // namespace

Result<BaseRows> BaseRows::create(const nlohmann::json& job) {
  BaseRows base;
  base.connection_ = job.value("base", nlohmann::json());
  base.target_connection_ = job.at("target");
  HELIUM_ASSIGN(base.changes_, rows::read_changed_files(job));
  return base;
}

Result<Session*> BaseRows::session() {
  if (!session_) {
    HELIUM_ASSIGN(session_, open_state(connection_));
  }
  return session_.get();
}

Result<OtherRows> BaseRows::find_other_rows(const KeyInState& base, const KeyInState& target,
                                            const std::vector<TuplePair>& pairs) {
  HELIUM_ASSIGN(OtherRows found, diff::find_other_rows(base, target, pairs));
  if (!found.has_missing_tuple) return found;
  // The merge's own SQL or an asynchronous commit has written that tuple. Any later commit makes the WAL writer flush
  // it.
  HELIUM_ASSIGN(const std::unique_ptr<Session> other, Session::connect(target_connection_));
  HELIUM_TRY(other->execute("BEGIN READ WRITE"));
  HELIUM_ASSIGN(const Row end, other->query_one("SELECT pg_current_wal_insert_lsn(), pg_current_xact_id()"));
  HELIUM_TRY(other->execute("COMMIT"));
  for (bool is_flushed = false; !is_flushed;) {
    HELIUM_ASSIGN(const Row row,
                  other->query_one("SELECT pg_current_wal_flush_lsn() >= $1 FROM pg_sleep(0.005)", {end.text(0)}));
    is_flushed = row.boolean(0);
  }
  return diff::find_other_rows(base, target, pairs);
}

Result<std::optional<std::string>> BaseRows::read_in_base(const std::string& query) {
  if (connection_.is_null() || checksums_.contains(query)) return checksums_[query];
  HELIUM_TRY(session());
  HELIUM_ASSIGN(std::optional<std::string> checksum, try_read_line(*session_, query));
  return checksums_[query] = std::move(checksum);
}

Status BaseRows::find_uncommitted(const std::vector<uint64_t>& xids, std::set<uint32_t>& found) {
  if (xids.empty() || !require_base()) return {};
  HELIUM_TRY(session());
  return schema::find_uncommitted(*session_, xids, found);
}

Result<std::string> BaseRows::describe_new_rows(Session& target, const std::string& table,
                                                const std::optional<schema::Fork>& fork) {
  constexpr size_t kBatchSize = 10'000;
  constexpr uint32_t kFirstNormalXid = 3;  // PostgreSQL 18, access/transam.h.
  const std::string all_rows = "true";
  if (!fork || fork->next_xid == 0 || !require_base()) return all_rows;
  HELIUM_ASSIGN(const auto readable, try_read_line(target, fmt::format("SELECT EXISTS (SELECT xmin FROM {})", table)));
  if (!readable) return all_rows;
  const auto next_xid = static_cast<uint32_t>(fork->next_xid);
  std::vector<uint64_t> batch;
  std::set<uint32_t> open_at_fork;
  const auto look_up = [&] { return find_uncommitted(std::exchange(batch, {}), open_at_fork); };
  HELIUM_TRY(target.for_each_row("SELECT DISTINCT xmin FROM " + table, {}, [&](Row& row) {
    const auto age = static_cast<int32_t>(next_xid - row.oid(0));
    if (row.oid(0) >= kFirstNormalXid && age > 0 && static_cast<uint64_t>(age) < fork->next_xid)
      batch.push_back(fork->next_xid - age);
    return batch.size() == kBatchSize ? look_up() : Status();
  }));
  HELIUM_TRY(look_up());
  return fmt::format("(age(t.xmin) <= age('{}'::xid) OR t.xmin = ANY ('{{{}}}'::xid[]))", next_xid,
                     fmt::join(open_at_fork, ","));
}

Result<std::multimap<int64_t, schema::ObjectId>> BaseRows::find_tables_with_changed_blocks(
    Session& target, const schema::Comparison& in_target) const {
  HELIUM_ASSIGN(const std::vector<Row> size_rows, target.query(kTableSizes));
  std::map<uint32_t, int64_t> sizes;
  for (const Row& row : size_rows) sizes[row.oid(0)] = row.number(1);
  const uint32_t database = size_rows.empty() ? 0 : size_rows[0].oid(2);

  const schema::CatalogIndex base_index(in_target.a), target_index(in_target.b);
  const auto has_same_blocks = [&](schema::ObjectId leaf) {
    const std::string& file = in_target.a[leaf].detail("file");
    const schema::ObjectId other = in_target.matching.to_b[leaf];
    return other != schema::kNone && in_target.b[other].detail("file") == file &&
           (file == "0" || !changes_.may_differ(database, std::strtoul(file.c_str(), nullptr, 10)));
  };
  std::multimap<int64_t, schema::ObjectId> candidates;
  for (schema::ObjectId id = 0; id < in_target.a.size(); ++id) {
    const schema::Object& table = in_target.a[id];
    if (table.kind != schema::Kind::kTable || table.link != schema::kNone || table.has("unlogged")) continue;
    const schema::ObjectId other = in_target.matching.to_b[id];
    const std::vector<schema::ObjectId> tree = base_index.partition_tree(id);
    if (!std::ranges::all_of(tree, has_same_blocks) || tree.size() != target_index.partition_tree(other).size())
      candidates.emplace(other == schema::kNone ? 0 : sizes[in_target.b[other].oid], id);
  }
  return candidates;
}

Result<std::vector<schema::ObjectId>> BaseRows::find_written_tables(Session& target,
                                                                    const schema::Comparison& in_target) {
  HELIUM_ASSIGN(const auto candidates, find_tables_with_changed_blocks(target, in_target));
  is_missed_ |= connection_.is_null() && !candidates.empty();
  std::vector<schema::ObjectId> written;
  for (const auto& [bytes, table] : candidates) {
    if (!written.empty() && bytes > kLargeTableBytes) break;
    HELIUM_ASSIGN(const bool is_unchanged, is_table_unchanged(target, in_target, table));
    if (!is_unchanged) written.push_back(table);
  }
  return written;
}

Status BaseRows::prepare_table(const schema::Comparison& in_target, schema::ObjectId table) {
  is_missed_ |= connection_.is_null();
  HELIUM_TRY(read_in_base(checksum_query(in_target.a, table, shared_columns(in_target, table))));
  return {};
}

Result<uint64_t> BaseRows::count_rows(const schema::Comparison& in_target, schema::ObjectId table) {
  HELIUM_ASSIGN(const std::optional<std::string> checksum,
                read_in_base(checksum_query(in_target.a, table, shared_columns(in_target, table))));
  return checksum ? std::strtoull(checksum->c_str(), nullptr, 10) : 0;
}

Status BaseRows::prepare_column(const schema::Comparison& in_target, schema::ObjectId column) {
  HELIUM_TRY(
      read_in_base(checksum_query(in_target.a, in_target.a[column].parent, with_primary_key(in_target, column), true)));
  return {};
}

Result<bool> BaseRows::is_table_unchanged(Session& target, const schema::Comparison& in_target,
                                          schema::ObjectId table) {
  report_progress("compare", "checking whether the target has written to " + in_target.a.full_name(table));
  const std::vector<schema::ObjectId> columns = shared_columns(in_target, table);
  HELIUM_ASSIGN(const std::optional<std::string> before, read_in_base(checksum_query(in_target.a, table, columns)));
  const schema::ObjectId other = in_target.matching.to_b[table];
  if (!before || other == schema::kNone) return before && before->starts_with("0\t");
  HELIUM_ASSIGN(const std::optional<std::string> now,
                try_read_line(target, checksum_query(in_target.b, other, counterparts(in_target, columns))));
  return now == before;
}

Result<std::optional<int64_t>> BaseRows::count_changed_values(Session& target, const schema::Comparison& in_target,
                                                              schema::ObjectId column) {
  const schema::Catalog& base = in_target.a;
  const schema::ObjectId table = base[column].parent;
  const std::vector<schema::ObjectId> columns = with_primary_key(in_target, column);
  HELIUM_ASSIGN(const std::optional<std::string> now,
                try_read_line(target, checksum_query(in_target.b, in_target.matching.to_b[table],
                                                     counterparts(in_target, columns), true)));
  const int64_t count = now ? std::atoll(now->c_str()) : 0;
  if (now && count == 0) return std::nullopt;
  HELIUM_ASSIGN(const std::optional<std::string> before, read_in_base(checksum_query(base, table, columns, true)));
  return now && now == before ? std::nullopt : std::optional(count);
}

Result<double> BaseRows::share_of_changed_rows(Session& target, const schema::Comparison& in_target,
                                               schema::ObjectId id) {
  const bool is_table = in_target.a[id].kind == schema::Kind::kTable;
  std::vector<schema::ObjectId> columns = is_table ? shared_columns(in_target, id) : with_primary_key(in_target, id);
  if (columns.empty()) return 0;
  if (is_table || columns.size() == 1) columns.push_back(columns[0]);  // The compared values are their own key.
  const bool is_in_key = std::ranges::count(columns, columns[0]) > 1;
  is_missed_ |= connection_.is_null();
  HELIUM_ASSIGN(const std::optional<std::string> sample,
                read_in_base(fmt::format(kReadSample, hashed_rows(in_target.a, columns), kSampleRows)));
  if (!sample) return 1;
  if (!sample->starts_with('{')) return 0;  // The base has no rows.
  const size_t tab = sample->find('\t');
  if (is_table && std::ranges::count(sample->substr(0, tab), ',') + 1 >= kSampleRows) {
    HELIUM_ASSIGN(const bool is_unchanged, is_table_unchanged(target, in_target, id));
    return is_unchanged ? 0 : 1;
  }
  HELIUM_ASSIGN(
      const std::optional<std::string> share,
      try_read_line(target, fmt::format(kCompareSample, hashed_rows(in_target.b, counterparts(in_target, columns)),
                                        quote_literal(sample->substr(0, tab)), quote_literal(sample->substr(tab + 1)),
                                        is_in_key)));
  return share ? std::atof(share->c_str()) : 1;
}

}  // namespace helium::diff::merge
