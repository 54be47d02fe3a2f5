#include "control/features/mcp/statement_log.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::mcp {
namespace {

bool starts_with_any(std::string_view text, std::initializer_list<std::string_view> prefixes) {
  return std::ranges::any_of(prefixes, [&](std::string_view each) { return text.starts_with(each); });
}

// An UPDATE counts even if it has found no row, because it may find rows on the target.
bool is_change(std::string_view tag, bool may_have_written) {
  if (starts_with_any(tag, {"SELECT", "EXPLAIN", "COPY", "FETCH"})) return may_have_written;
  return !starts_with_any(
      tag, {"BEGIN",  "START",  "COMMIT",  "ROLLBACK",   "SAVEPOINT",       "RELEASE",       "SET",         "RESET",
            "SHOW",   "LOCK",   "DECLARE", "CLOSE",      "PREPARE",         "DEALLOCATE",    "DISCARD",     "LISTEN",
            "NOTIFY", "VACUUM", "ANALYZE", "CHECKPOINT", "CREATE DATABASE", "DROP DATABASE", "ALTER SYSTEM"});
}

// The word alone does not count, because it is a common name of a column. A connection string need not have the word.
bool may_set_password(std::string_view tag, std::string_view lower_sql) {
  return tag.ends_with("SUBSCRIPTION") ||
         (lower_sql.contains("password") &&
          (tag == "DO" || tag.ends_with("ROLE") || tag.ends_with("USER MAPPING") || tag.ends_with("SERVER")));
}

// The result means the same with any setting of standard_conforming_strings.
std::string sql_literal(const std::optional<std::string>& value) {
  if (!value) return "NULL";
  std::string literal = value->contains('\\') ? "E'" : "'";
  for (const char each : *value) literal.append(each == '\'' || each == '\\' ? 2 : 1, each);
  return literal + "'";
}

std::string with_semicolon(std::string sql) {
  sql.erase(sql.find_last_not_of(" \t\r\n") + 1);
  const bool may_end_in_comment = sql.find("--", sql.rfind('\n') + 1) != std::string::npos;
  return may_end_in_comment ? sql + "\n;" : sql.ends_with(';') ? sql : sql + ";";
}

}  // namespace

std::optional<std::string> repeatable_sql(const std::string& sql, const SqlSession::Parameters& parameters,
                                          const SqlResults& results, bool may_have_written) {
  std::string lower_sql = sql;
  for (char& each : lower_sql) each = each >= 'A' && each <= 'Z' ? static_cast<char>(each - 'A' + 'a') : each;
  const bool has_failed = !results.error.is_null() || results.is_in_transaction;
  // A procedure or a DO block can commit before it fails, if it is the only statement.
  if (has_failed && results.statements.empty() && (lower_sql.contains("commit") || lower_sql.starts_with("call")))
    return may_have_written ? std::nullopt : std::optional(std::string());

  bool is_pending = false, has_committed = false, has_discarded = has_failed, has_savepoint = false;
  bool has_password = false;
  for (const nlohmann::json& statement : results.statements) {
    if (statement.contains("statements_left_out")) return std::nullopt;
    const std::string tag = statement.value("command", "");
    has_password |= may_set_password(tag, lower_sql);
    has_savepoint |= tag == "SAVEPOINT";
    is_pending |= is_change(tag, may_have_written);
    if (tag == "COMMIT") has_committed |= std::exchange(is_pending, false);
    // ROLLBACK TO has the same tag, and keeps the changes before its savepoint.
    if (tag == "ROLLBACK") has_discarded = true;
    if (tag == "ROLLBACK" && !has_savepoint) is_pending = false;
  }
  if (!has_committed && (has_failed || !is_pending)) return "";
  if (has_discarded || has_password) return std::nullopt;
  if (parameters.empty()) return with_semicolon(sql);

  // PREPARE infers the types of the parameters in the same way as the call did.
  std::string values;
  for (const std::optional<std::string>& each : parameters) values += (values.empty() ? "" : ", ") + sql_literal(each);
  return fmt::format("PREPARE run_sql AS {}\nEXECUTE run_sql({});\nDEALLOCATE run_sql;", with_semicolon(sql), values);
}

void StatementLog::add(const BranchTimeline& timeline, const std::string& database, Lsn lsn,
                       const std::optional<std::string>& sql) {
  if (sql && sql->empty()) return;
  const MutexLock lock(mutex_);
  const auto [position, is_new] = databases_.try_emplace({timeline.id, database});
  Database& log = position->second;
  if (is_new) log.complete_lsn = timeline.created_at_ms >= complete_since_ms_ ? Lsn() : lsn;
  log.created_at_ms = timeline.created_at_ms;
  log.last_use = ++uses_;
  if (sql) {
    log.calls.emplace_back(lsn, *sql);
    log.bytes += sql->size();
  } else {
    log.complete_lsn = std::max(log.complete_lsn, lsn + 1);
  }
  for (; log.bytes > kBytesPerDatabase; log.calls.erase(log.calls.begin())) {
    log.bytes -= log.calls.front().second.size();
    log.complete_lsn = std::max(log.complete_lsn, log.calls.front().first + 1);
  }
  if (databases_.size() <= kDatabasesMax) return;
  const auto oldest = std::ranges::min_element(databases_, {}, [](const auto& each) { return each.second.last_use; });
  complete_since_ms_ = std::max(complete_since_ms_, oldest->second.created_at_ms + 1);
  databases_.erase(oldest);
}

StatementLog::Listing StatementLog::list(const BranchTimeline& timeline, const std::string& database,
                                         const UnmergedRange& range) const {
  Listing listing{.is_incomplete = range.is_incomplete};
  const MutexLock lock(mutex_);
  const auto found = databases_.find({timeline.id, database});
  if (found == databases_.end()) {
    listing.is_incomplete |= timeline.created_at_ms < complete_since_ms_;
    return listing;
  }
  listing.is_incomplete |= found->second.complete_lsn > range.first_lsn;
  for (const auto& [lsn, sql] : found->second.calls) {
    if (lsn >= range.first_lsn) listing.statements.push_back(sql);
  }
  return listing;
}

}  // namespace helium::mcp
