#include "diff/schema/schema_diff.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <future>
#include <map>
#include <nlohmann/json.hpp>

#include "diff/base/queries.h"
#include "diff/schema/changes.h"
#include "diff/schema/read_catalog.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {

Result<Comparison> compare_schemas(Session& a, Session& b, std::optional<Fork> fork,
                                   const std::optional<Identities>& identities) {
  auto other = std::async(std::launch::async, [&] { return read_catalog(b); });
  Comparison comparison;
  HELIUM_ASSIGN(comparison.a, read_catalog(a));
  HELIUM_ASSIGN(comparison.b, other.get());
  if (fork) {
    HELIUM_TRY(find_uncommitted(a, unconfirmed_writers(comparison.b, comparison.a, *fork), fork->open_xids));
    HELIUM_TRY(find_uncommitted(b, unconfirmed_writers(comparison.a, comparison.b, *fork), fork->open_xids));
  }
  comparison.matching = match(comparison.a, comparison.b, fork, identities);
  mark_rewritten_columns(comparison, fork, identities);
  return comparison;
}

Status find_uncommitted(Session& session, const std::vector<uint64_t>& xids, std::set<uint32_t>& found) {
  if (xids.empty()) return {};
  // The status is NULL for a transaction whose rows have all been frozen.
  HELIUM_ASSIGN(const std::vector<Row> rows,
                session.query("SELECT x::xid FROM unnest($1::xid8[]) x WHERE pg_xact_status(x) <> 'committed'",
                              {fmt::format("{{{}}}", fmt::join(xids, ","))}));
  for (const Row& row : rows) found.insert(row.oid(0));
  return {};
}

Status find_filled_columns(Session& session, Comparison& comparison) {
  auto& [a, b, matching] = comparison;
  const CatalogIndex index(b);
  const auto is_rewritten = [&](ObjectId table) {
    const ObjectId old = comparison.matching.to_a[table];
    return old != kNone && comparison.a[old].detail("file") != comparison.b[table].detail("file");
  };
  for (ObjectId id = 0; id < b.size(); ++id) {
    Object& column = b.objects[id];
    if (column.kind != Kind::kColumn || matching.to_a[id] != kNone || index.parts[id].empty()) continue;
    if (b[column.parent].kind != Kind::kTable || is_inherited(column) || column.has("not null")) continue;
    if (index.missing_value(id) || std::ranges::none_of(index.partition_tree(column.parent), is_rewritten)) continue;
    // The comparison of the rows reports a table that cannot be read.
    HELIUM_ASSIGN(const std::optional<std::string> has_null,
                  try_read_line(session, fmt::format("SELECT EXISTS (SELECT FROM {} WHERE num_nulls({}) = 1)",
                                                     b.full_name(column.parent), identifier(column.name))));
    if (has_null == "f") column.details["filled"] = "yes";
  }
  return {};
}

std::vector<ObjectId> dropped_columns(const Comparison& comparison) {
  const auto& [a, b, matching] = comparison;
  std::vector<ObjectId> columns;
  for (ObjectId id = 0; id < a.size(); ++id) {
    if (a[id].kind != Kind::kColumn || matching.to_b[id] != kNone || a[id].has("generated")) continue;
    const ObjectId table = a[id].parent;
    if (a[table].kind == Kind::kTable && a[table].link == kNone && matching.to_b[table] != kNone) columns.push_back(id);
  }
  return columns;
}

std::vector<RelationPair> relation_pairs(const Comparison& comparison) {
  const auto& [a, b, matching] = comparison;
  const CatalogIndex index(a);
  std::vector<RelationPair> pairs;
  for (ObjectId id = 0; id < a.size(); ++id) {
    if (matching.to_b[id] == kNone || (a[id].kind != Kind::kTable && a[id].kind != Kind::kSequence)) continue;
    RelationPair pair{.a_oid = a[id].oid, .b_oid = b[matching.to_b[id]].oid};
    for (const ObjectId column : index.parts_of(id, Kind::kColumn))
      if (matching.to_b[column] != kNone) pair.columns.emplace_back(a[column].number, b[matching.to_b[column]].number);
    pairs.push_back(std::move(pair));
  }
  return pairs;
}

Result<size_t> write_schema_diff(const Comparison& comparison, const Scope& scope, DiffWriter& writer) {
  const auto& [a, b, matching] = comparison;
  auto pairs = nlohmann::json::array();
  for (ObjectId id = 0; id < a.size(); ++id)
    if (matching.to_b[id] != kNone)
      pairs.push_back(nlohmann::json::array({id, matching.to_b[id], static_cast<bool>(matching.is_by_oid[id])}));
  HELIUM_TRY(writer.put_document("schema", {{"a", to_json(a)}, {"b", to_json(b)}, {"pairs", std::move(pairs)}}));

  Summary& summary = writer.summary();
  const std::vector<SchemaChange> changes = list_changes(comparison, scope);
  HELIUM_TRY(writer.put_document("schema_changes", to_json(changes)));
  std::map<std::string, std::string> skipped;
  for (const auto& [one, other] : {std::pair(&a, &b), std::pair(&b, &a)})
    for (const SkippedObjects& entry : one->skipped)
      if (entry.fingerprint.empty() || std::ranges::find(other->skipped, entry) == other->skipped.end())
        skipped[entry.kind] = entry.reason;
  if (scope.tables.empty())
    for (const auto& [kind, reason] : skipped) summary.not_compared.push_back({.kind = kind, .reason = reason});
  return changes.size();
}

Result<Comparison> read_comparison(const DiffReader& reader) {
  HELIUM_ASSIGN(const nlohmann::json document, reader.document("schema"));
  Comparison comparison;
  auto& [a, b, matching] = comparison;
  try {
    HELIUM_ASSIGN(a, parse_catalog(document.at("a")));
    HELIUM_ASSIGN(b, parse_catalog(document.at("b")));
    matching = Matching(a.size(), b.size());
    for (const auto& pair : document.at("pairs")) {
      const auto from = pair.at(0).get<ObjectId>(), to = pair.at(1).get<ObjectId>();
      if (from >= a.size() || to >= b.size() || a[from].kind != b[to].kind || matching.to_b[from] != kNone ||
          matching.to_a[to] != kNone)
        return fail(ErrorCode::kCorrupt, "read the schema from the diff file: the matching is invalid");
      matching.add(from, to, pair.at(2).get<bool>());
    }
  } catch (const nlohmann::json::exception& error) {
    return fail(ErrorCode::kCorrupt, std::string("read the schema from the diff file: ") + error.what());
  }
  return comparison;
}

}  // namespace helium::diff::schema
