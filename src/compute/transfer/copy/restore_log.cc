#include "compute/transfer/copy/restore_log.h"

#include <algorithm>
#include <initializer_list>

namespace helium::transfer {
namespace {

bool starts_with_any(std::string_view text, std::initializer_list<std::string_view> prefixes) {
  return std::ranges::any_of(prefixes, [&](std::string_view prefix) { return text.starts_with(prefix); });
}

// Removes "ID; CATALOG_OID OID " from the description of an entry.
std::string_view without_ids(std::string_view entry) {
  return entry.substr(std::min(entry.find_first_not_of("0123456789; "), entry.size()));
}

bool is_permission_error(std::string_view message) {
  return starts_with_any(message, {"permission denied", "must be superuser", "only superuser", "must be owner",
                                   "must be member", "must be able to SET ROLE"});
}

bool quotes_no_value(std::string_view message) {
  return starts_with_any(message, {"could not create unique index", "could not create exclusion constraint",
                                   "insert or update on table", "permission denied"});
}

}  // namespace

bool is_restored_entry(std::string_view line) {
  return !line.starts_with(';') &&
         !starts_with_any(without_ids(line), {"SCHEMA - ", "EXTENSION - ", "COMMENT - EXTENSION ", "USER MAPPING "});
}

RestoreErrors read_restore_errors(std::istream& log, bool has_rows) {
  constexpr std::string_view kEntry = "pg_restore: from TOC entry ",
                             kError = "pg_restore: error: ", kKey = "DETAIL:  Key (";
  constexpr size_t kTextBytes = 300;
  RestoreErrors errors;
  std::string entry = "the schema";
  bool is_complete = false;
  for (std::string line; std::getline(log, line);) {
    is_complete |= line.starts_with("pg_restore: warning: errors ignored on restore");
    if (line.starts_with(kEntry)) {
      entry = without_ids(std::string_view(line).substr(kEntry.size(), kTextBytes));
      entry = entry.substr(0, entry.rfind(' '));  // The last word is the owner.
    }
    if (!line.starts_with(kError) || (!errors.omitted.empty() && errors.omitted.back() == entry)) continue;
    const size_t level = line.find("ERROR:  ");
    const std::string message = level == line.npos ? "" : line.substr(level + 8, kTextBytes);
    // A comment or a privilege fails if its object was left out. A table or a constraint is never left out.
    if (!message.empty() && (starts_with_any(entry, {"COMMENT ", "ACL ", "PUBLICATION "}) ||
                             (is_permission_error(message) &&
                              !starts_with_any(entry, {"TABLE ", "CONSTRAINT ", "FK CONSTRAINT ", "INDEX ", "POLICY ",
                                                       "ROW SECURITY ", "CHECK CONSTRAINT ", "the schema"})))) {
      errors.omitted.push_back(entry);
      continue;
    }
    errors.failure = "could not create " + entry;
    if (message.empty() || (has_rows && !quotes_no_value(message))) break;
    errors.failure += ": " + message;
    // The detail has the form "Key (COLUMNS)=(VALUES) ...".
    if (std::getline(log, line) && line.starts_with(kKey) && line.contains(")=("))
      errors.failure += " (columns: " + line.substr(kKey.size(), line.find(")=(") - kKey.size()) + ")";
    break;
  }
  if (errors.failure.empty() && !is_complete) errors.failure = "pg_restore did not finish";
  return errors;
}

}  // namespace helium::transfer
