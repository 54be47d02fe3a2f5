#include "follower/logical/net_changes.h"

#include <unordered_map>

namespace helium::follower::logical {

std::vector<NetChange> combine_changes(std::span<const RowChange> changes, const std::vector<size_t>& key) {
  const auto key_of = [&](const Tuple& tuple) {
    std::string text;
    for (const size_t column : key) ((text += tuple[column].state) += tuple[column].text) += '\0';
    return text;
  };
  std::vector<NetChange> rows;
  rows.reserve(changes.size());
  std::unordered_multimap<std::string, size_t> current(changes.size());
  for (const RowChange& change : changes) {
    const Tuple& before = change.before.empty() ? change.after : change.before;
    const bool is_new = change.kind == RowChange::kInsert;
    size_t position = rows.size();
    if (const auto found = is_new ? current.end() : current.find(key_of(before)); found != current.end()) {
      position = found->second;
      current.erase(found);
    } else {
      rows.push_back({.before = is_new ? nullptr : &before});
    }
    NetChange& row = rows[position];
    row.is_deleted = change.kind == RowChange::kDelete;
    if (row.is_deleted) continue;
    row.after.resize(change.after.size());
    for (size_t i = 0; i < change.after.size(); ++i)
      if (row.after[i] == nullptr || change.after[i].state != Field::kUnchanged) row.after[i] = &change.after[i];
    current.emplace(key_of(change.after), position);
  }
  std::erase_if(rows, [](const NetChange& row) { return row.is_deleted && row.before == nullptr; });
  return rows;
}

}  // namespace helium::follower::logical
