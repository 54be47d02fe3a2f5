#include "follower/logical/sequences.h"

#include <fmt/format.h>
#include "follower/logical/tables.h"

namespace helium::follower::logical {

Status Sequences::find(Session& source, const Catalog& catalog) {
  HELIUM_ASSIGN(const std::vector<Row> rows,
                source.query("SELECT oid FROM pg_class c WHERE relkind = 'S' AND NOT " + kIsReadable));
  std::set<uint32_t> denied;
  for (const Row& row : rows) denied.insert(row.oid(0));
  for (size_t id = 0; id < catalog.size(); ++id)
    if (catalog[id].kind == diff::schema::Kind::kSequence)
      (denied.contains(catalog[id].oid) ? unreadable_ : names_).push_back(catalog.full_name(id));
  statements_.resize(names_.size());
  return {};
}

Result<std::string> Sequences::read_changes(Session& source) {
  constexpr size_t kPerQuery = 50;
  std::string script;
  for (size_t first = 0; first < names_.size(); first += kPerQuery) {
    std::string query;
    for (size_t i = first; i < names_.size() && i < first + kPerQuery; ++i)
      add_item(query, fmt::format("SELECT {}, last_value, is_called FROM {}", i, names_[i]), " UNION ALL ");
    HELIUM_ASSIGN(const std::vector<Row> rows, source.query(query));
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
