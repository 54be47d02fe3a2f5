#include "diff/schema/schema_diff.h"

#include <future>
#include <nlohmann/json.hpp>

#include "diff/schema/changes.h"
#include "diff/schema/read_catalog.h"

namespace helium::diff::schema {

Result<Comparison> compare_schemas(Session& a, Session& b, const std::optional<Fork>& fork) {
  auto other = std::async(std::launch::async, [&] { return read_catalog(b); });
  Comparison comparison;
  HELIUM_ASSIGN(comparison.a, read_catalog(a));
  HELIUM_ASSIGN(comparison.b, other.get());
  comparison.matching = match(comparison.a, comparison.b, fork);
  return comparison;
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

Result<size_t> write_schema_diff(const Comparison& comparison, DiffWriter& writer) {
  const auto& [a, b, matching] = comparison;
  auto pairs = nlohmann::json::array();
  for (ObjectId id = 0; id < a.size(); ++id)
    if (matching.to_b[id] != kNone)
      pairs.push_back(nlohmann::json::array({id, matching.to_b[id], static_cast<bool>(matching.is_by_oid[id])}));
  HELIUM_TRY(writer.put_document("schema", {{"a", to_json(a)}, {"b", to_json(b)}, {"pairs", std::move(pairs)}}));

  Summary& summary = writer.summary();
  const std::vector<SchemaChange> changes = list_changes(comparison, summary.table_filters);
  HELIUM_TRY(writer.put_document("schema_changes", to_json(changes)));
  std::map<std::string, std::string> skipped;
  for (const Catalog* catalog : {&a, &b})
    for (const SkippedObjects& entry : catalog->skipped) skipped[entry.kind] = entry.reason;
  if (summary.table_filters.empty())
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
