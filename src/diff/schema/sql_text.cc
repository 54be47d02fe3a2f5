#include "diff/schema/sql_text.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::diff::schema {
namespace {

// The key words that pg_get_keywords() does not list as unreserved, in PostgreSQL 14 to 19.
constexpr std::string_view kKeyWords =
    " all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case "
    "cast char character check coalesce collate collation column concurrently constraint create cross "
    "current_catalog current_date current_role current_schema current_time current_timestamp current_user dec "
    "decimal default deferrable desc distinct do else end except exists extract false fetch float for foreign "
    "freeze from full grant greatest group grouping having ilike in initially inner inout int integer intersect "
    "interval into is isnull join json json_array json_arrayagg json_exists json_object json_objectagg json_query "
    "json_scalar json_serialize json_table json_value lateral leading least left like limit localtime "
    "localtimestamp merge_action national natural nchar none normalize not notnull null nullif numeric offset on "
    "only or order out outer overlaps overlay placing position precision primary real references returning right "
    "row select session_user setof similar smallint some substring symmetric system_user table tablesample then "
    "time timestamp to trailing treat trim true union unique user using values varchar variadic verbose when where "
    "window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot "
    "xmlserialize xmltable ";

constexpr size_t kNotFound = std::string_view::npos;

// Returns the position of the first `wanted` at or after `start` that is outside quotes and brackets. The search ends
// at the first closing bracket that has no opening one, and returns that bracket's position if `wanted` is empty.
size_t find_outside_brackets(std::string_view text, size_t start, std::string_view wanted = {}) {
  int depth = 0;
  for (size_t i = start; i < text.size(); ++i) {
    if (depth == 0 && !wanted.empty() && text.substr(i).starts_with(wanted)) return i;
    const char c = text[i];
    if (c == '\'' || c == '"') {
      i = text.find(c, i + 1);
      if (i == kNotFound) break;
    } else if (c == '(' || c == '[') {
      ++depth;
    } else if ((c == ')' || c == ']') && depth-- == 0) {
      return wanted.empty() ? i : kNotFound;
    }
  }
  return kNotFound;
}

// Rewrites "(ARRAY[a, b])::t[]" at `start` as "ARRAY[(a)::t, (b)::t]".
bool move_array_cast(std::string& text, size_t start) {
  constexpr std::string_view kOpening = "(ARRAY[";
  if (text.compare(start, kOpening.size(), kOpening) != 0) return false;
  const size_t close = find_outside_brackets(text, start + kOpening.size());
  if (close == kNotFound || text.compare(close, 4, "])::") != 0) return false;
  const size_t type_end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz_. ", close + 4);
  if (type_end == kNotFound || text.compare(type_end, 2, "[]") != 0) return false;
  const std::string cast = text.substr(close + 1, type_end - close - 1);
  std::vector<std::string> elements;
  for (size_t from = start + kOpening.size(); from < close;) {
    const size_t to = std::min(find_outside_brackets(text, from, ", "), close);
    elements.push_back("(" + text.substr(from, to - from) + cast);
    from = to + 2;
  }
  text.replace(start, type_end + 2 - start, "ARRAY[" + join(elements) + "]");
  return true;
}

// Rewrites "((a AND b) AND " at `start` as "(a AND b AND ", and does the same for OR.
bool flatten_operator(std::string& text, size_t start) {
  if (text.compare(start, 2, "((") != 0) return false;
  const size_t close = find_outside_brackets(text, start + 2);
  if (close == kNotFound) return false;
  for (const std::string_view name : {" AND ", " OR "}) {
    if (text.compare(close + 1, name.size(), name) != 0) continue;
    if (find_outside_brackets(text, start + 2, name) == kNotFound) continue;
    text.erase(close, 1).erase(start, 1);
    return true;
  }
  return false;
}

std::string canonical_sql(std::string text) {
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '\'' || text[i] == '"') {
      i = text.find(text[i], i + 1);
      if (i == kNotFound) break;
    } else if (text[i] == '(' && !move_array_cast(text, i)) {
      while (flatten_operator(text, i)) continue;
    }
  }
  return text;
}

}  // namespace

std::string identifier(std::string_view name) {
  const bool is_simple = !name.empty() && (name[0] < '0' || name[0] > '9') &&
                         name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") == kNotFound;
  return is_simple && !kKeyWords.contains(" " + std::string(name) + " ") ? std::string(name) : quote_identifier(name);
}

std::string comment_line(std::string_view text) {
  std::string line = "-- " + std::string(text);
  std::ranges::replace_if(line, [](unsigned char c) { return c < ' '; }, ' ');
  return line + "\n";
}

std::string join(const std::vector<std::string>& items, std::string_view separator) {
  std::string text;
  for (const std::string& item : items) text.append(&item == items.data() ? "" : separator).append(item);
  return text;
}

std::string text_of_column(const std::string& name) {
  // IS NULL would also be true for a composite value whose fields are all NULL.
  return fmt::format("(CASE num_nulls({0}) WHEN 0 THEN concat({0}) END COLLATE \"C\")", name);
}

bool is_same_sql(std::string_view a, std::string_view b) {
  constexpr size_t kMaxBytes = 200'000;  // The rewriting takes quadratic time in the worst case.
  if (a == b) return true;
  return std::max(a.size(), b.size()) <= kMaxBytes && canonical_sql(std::string(a)) == canonical_sql(std::string(b));
}

}  // namespace helium::diff::schema
