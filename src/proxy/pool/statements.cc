#include "proxy/pool/statements.h"

#include <algorithm>
#include <cctype>

#include "common/wire/proxy_link.h"

namespace helium::proxy {
namespace {

// Removes and returns the next word of `text`. A word is in lower case unless it is quoted, and keeps its quotes.
std::string take_sql_word(std::string_view& text) {
  constexpr std::string_view kSeparators = " \t\r\n;";
  text.remove_prefix(std::min(text.find_first_not_of(" \t\r\n"), text.size()));
  const bool is_quoted = text.starts_with('"');
  std::string word(text.substr(0, is_quoted ? text.find('"', 1) + 1 : text.find_first_of(kSeparators)));
  text.remove_prefix(word.size());
  if (!is_quoted) std::ranges::transform(word, word.begin(), [](unsigned char c) { return std::tolower(c); });
  return word;
}

}  // namespace

void StatementShape::set_columns(std::string_view description) {
  // After its name, a column has the table's oid (4 bytes), its number there (2), its type (4), the type's size (2) and
  // modifier (4), and the format (2).
  constexpr size_t kOriginBytes = 6, kTypeBytes = 12;
  Sha256 hash;
  const auto take = [&description](size_t size) {
    const std::string_view part = description.substr(0, size);
    description.remove_prefix(part.size());
    return as_bytes(part);
  };
  for (hash.add(take(2)); !description.empty();) {
    hash.add(take(description.find('\0') + 1));
    take(kOriginBytes);
    hash.add(take(kTypeBytes));
  }
  columns = hash.finish();
  is_known = true;
}

std::optional<PreparedStatement> StatementStore::add(std::string_view query, std::string_view types) {
  constexpr size_t kOverheadBytes = 300, kNameHashBytes = 16;
  const Sha256::Digest digest =
      Sha256().add(as_bytes(query)).add(as_bytes(std::string_view("", 1))).add(as_bytes(types)).finish();
  const std::string name = "helium_" + wire::hex_name(as_text(digest).substr(0, kNameHashBytes));
  const auto found = definitions_.find(name);
  const size_t definition_bytes = found == definitions_.end() ? kOverheadBytes + query.size() + types.size() : 0;
  const size_t shape_bytes = kOverheadBytes + types.size() + 4 * static_cast<size_t>(std::ranges::count(query, '$'));
  const size_t added_bytes = definition_bytes + shape_bytes;
  if (bytes() + added_bytes > bytes_max_ || !memory_.grow(added_bytes)) return std::nullopt;

  PreparedStatement statement;
  statement.shape.reset(new StatementShape, [this, shape_bytes](const StatementShape* shape) {
    memory_.shrink(shape_bytes);
    delete shape;
  });
  if (found != definitions_.end()) {
    statement.definition = found->second.lock();
    return statement;
  }
  statement.definition.reset(new StatementDefinition{name, std::string(query), std::string(types)},
                             [this, definition_bytes](const StatementDefinition* definition) {
                               memory_.shrink(definition_bytes);
                               definitions_.erase(definition->server_name);
                               delete definition;
                             });
  definitions_[name] = statement.definition;
  return statement;
}

std::optional<Deallocation> parse_deallocation(std::string_view query) {
  const size_t start = query.find_first_not_of(" \t\r\n");
  if (start == query.npos || (query[start] != 'd' && query[start] != 'D')) return std::nullopt;
  const std::string command = take_sql_word(query);
  if (command != "deallocate" && command != "discard") return std::nullopt;
  std::string name = take_sql_word(query);
  if (name == "prepare") name = take_sql_word(query);
  if (name.empty() || query.find_first_not_of(" \t\r\n;") != query.npos) return std::nullopt;
  if (name == "all") return Deallocation();
  if (command == "discard" || name == "\"\"") return std::nullopt;
  if (name.starts_with('"')) name = name.substr(1, name.size() - 2);
  return Deallocation{name.substr(0, wire::kSqlNameBytes)};
}

}  // namespace helium::proxy
