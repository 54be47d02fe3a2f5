#include "diff/base/logged_merges.h"

#include "common/base/lsn.h"
#include "common/base/text/json.h"

namespace helium::diff {
namespace {

constexpr const char* kSelectMerges = R"(
  SELECT request_id, kind, source_branch_id, source_timeline_id, source_lsn, base_lsn, lsn, xid, to_json(tables),
         to_json(reverted), migration_digest, rows_xid, replaces_rows FROM helium.merges ORDER BY number)";

// Whoever has created the table could otherwise make a query of it run their code, with the rights of this session.
constexpr const char* kIsPlainTable = R"(
  SELECT relkind = 'r' AND relchecks = 0 AND NOT EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND atttypid >= 16384
    UNION ALL SELECT FROM pg_index WHERE indrelid = c.oid AND (indexprs IS NOT NULL OR indpred IS NOT NULL)
    UNION ALL SELECT FROM pg_statistic_ext WHERE stxrelid = c.oid
    UNION ALL SELECT FROM pg_inherits WHERE inhparent = c.oid)
  FROM pg_class c WHERE oid = to_regclass('helium.merges'))";

std::set<std::string> parse_texts(const std::string& array) {
  std::set<std::string> texts;
  for (const nlohmann::json& element : try_parse_json(array))
    if (element.is_string()) texts.insert(element.get<std::string>());
  return texts;
}

}  // namespace

uint64_t lsn_number(const std::string& text) { return parse_lsn(text).value_or(Lsn()).bytes(); }

Result<MergeHistory> read_history(Session& session) {
  MergeHistory history;
  HELIUM_ASSIGN(const std::vector<Row> table, session.query(kIsPlainTable));
  if (table.empty()) return history;
  if (!table[0].boolean(0)) {
    return fail(ErrorCode::kInvalid, "helium.merges is not the table that Helium creates",
                "Rename it, or remove what was added to it.");
  }
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kSelectMerges));
  for (const Row& row : rows) {
    history.push_back({.request_id = row.text(0),
                       .kind = row.text(1),
                       .source_branch_id = row.text(2),
                       .source_timeline_id = row.text(3),
                       .source_lsn = lsn_number(row.text(4)),
                       .base_lsn = lsn_number(row.text(5)),
                       .lsn = lsn_number(row.text(6)),
                       .xid = static_cast<uint64_t>(row.number(7)),
                       .tables = parse_texts(row.text(8)),
                       .reverted = parse_texts(row.text(9)),
                       .migration_digest = row.text(10),
                       .rows_xid = row.oid(11),
                       .replaces_rows = row.boolean(12)});
  }
  return history;
}

}  // namespace helium::diff
