#include "follower/logical/sequences.h"

#include <fmt/format.h>
#include "follower/logical/tables.h"

namespace helium::follower::logical {

Status Sequences::find(Session& source, const Catalog& catalog) {
  HELIUM_ASSIGN(const std::vector<Row> rows,
                source.query("SELECT oid FROM pg_class c WHERE relkind = 'S' AND NOT " + kIsReadable));
  std::set<uint32_t> denied;
  for (const Row& row : rows) denied.insert(row.oid(0));
  for (size_t id = 0; id < catalog.size(); ++id) {
    if (catalog[id].kind != diff::schema::Kind::kSequence) continue;
    const bool is_denied = denied.contains(catalog[id].oid);
    (is_denied ? unreadable_ : names_).push_back(catalog.full_name(id));
    if (!is_denied) oids_.push_back(catalog[id].oid);
  }
  statements_.resize(names_.size());
  return {};
}

Result<std::string> Sequences::read_changes(Session& source) {
  constexpr size_t kPerQuery = 50;
  std::string script;
  for (size_t first = 0; first < names_.size(); first += kPerQuery) {
    std::string by_oid, by_name;
    const size_t count = std::min(kPerQuery, names_.size() - first);
    for (size_t i = first; i < first + count; ++i)
      add_item(by_oid, fmt::format("({0}, pg_sequence_last_value({1}::oid), true, {1}::oid::regclass)", i, oids_[i]));
    HELIUM_ASSIGN(std::vector<Row> rows, source.query("VALUES " + by_oid));
    // That function hides the value of a sequence that was not used since it was created or restarted.
    for (size_t i = 0; i < count && i < rows.size(); ++i)
      if (rows[i].is_null(1))
        add_item(by_name,
                 fmt::format("SELECT {}, last_value, is_called{}", first + i,
                             from_relation(rows[i].text(3), oids_[first + i])),
                 " UNION ALL ");
    if (std::erase_if(rows, [](const Row& row) { return row.is_null(1); }) > 0) {
      HELIUM_ASSIGN(const std::vector<Row> unused, source.query(by_name));
      for (const Row& row : unused) rows.push_back(row);
    }
    if (rows.size() != count) return fail(ErrorCode::kTimeout, "a sequence was renamed while it was being read");
    for (const Row& row : rows) {
      const size_t i = row.oid(0);
      if (i >= names_.size()) return fail(ErrorCode::kCorrupt, "the source returned an unknown sequence");
      const std::string statement =
          fmt::format("SELECT setval({}, '{}', {});", quote_literal(names_[i]), row.number(1), row.boolean(2));
      if (statements_[i] != statement) script += statements_[i] = statement;
    }
  }
  return script;
}

}  // namespace helium::follower::logical
