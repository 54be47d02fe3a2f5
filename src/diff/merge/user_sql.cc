#include "diff/merge/user_sql.h"

#include <fmt/format.h>

#include <algorithm>

#include "diff/base/quote.h"
#include "diff/merge/merge_log.h"

namespace helium::diff::merge {
namespace {

// A timeout of the database is meant for one statement, but would apply to all of the migration.
constexpr const char* kMigrationSettings = R"(
  RESET ALL; SET client_encoding = 'UTF8'; SET LOCAL client_connection_check_interval = 1000;
  SET LOCAL lock_timeout = '5s'; SET LOCAL statement_timeout = 0)";

// PL/pgSQL's EXECUTE refuses COMMIT and ROLLBACK. It also refuses SELECT INTO as the last statement.
Status execute_in_transaction(Session& session, const std::string& sql) {
  HELIUM_TRY(
      session.execute("DO " + quote_literal(fmt::format("BEGIN EXECUTE {}; END", quote_literal(sql + "\n;SELECT")))));
  HELIUM_TRY(session.execute("SET CONSTRAINTS ALL IMMEDIATE"));
  return restore_writing_settings(session);
}

bool is_word_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '$' ||
         static_cast<unsigned char>(c) >= 0x80;
}

size_t end_of_comment(std::string_view sql, size_t start) {
  size_t at = start + 2;
  for (int depth = 1; depth > 0 && at < sql.size();) {
    const int step = sql.substr(at).starts_with("/*") ? 1 : sql.substr(at).starts_with("*/") ? -1 : 0;
    depth += step;
    at += step == 0 ? 1 : 2;
  }
  return at;
}

// Returns the offset after the comment, constant, name or single character that begins at `start`.
size_t end_of_token(std::string_view sql, size_t start) {
  const std::string_view rest = sql.substr(start);
  const auto after = [&](std::string_view text, size_t from) {
    const size_t found = sql.find(text, from);
    return found == sql.npos ? sql.size() : found + text.size();
  };
  if (rest.starts_with("--")) return std::min(sql.find_first_of("\r\n", start), sql.size());
  if (rest.starts_with("/*")) return end_of_comment(sql, start);
  if (rest[0] == '\'' || rest[0] == '"') return after(rest.substr(0, 1), start + 1);
  size_t at = start + 1;
  if (rest.starts_with("E'") || rest.starts_with("e'")) {
    for (++at; at < sql.size() && (sql[at] != '\'' || sql.substr(at).starts_with("''"));)
      at += sql[at] == '\\' || sql[at] == '\'' ? 2 : 1;
    return std::min(at + 1, sql.size());
  }
  if (!is_word_character(rest[0])) return at;
  while (at < sql.size() && is_word_character(sql[at]) && (rest[0] != '$' || sql[at] != '$')) ++at;
  const bool is_dollar_quote = rest[0] == '$' && at < sql.size() && sql[at] == '$';
  return is_dollar_quote ? after(sql.substr(start, at + 1 - start), at + 1) : at;
}

}  // namespace

Status run_migration(Session& session, const std::string& sql) {
  HELIUM_TRY(session.execute(std::string(kMigrationSettings) +
                             (session.major_version() >= 17 ? "; SET LOCAL transaction_timeout = 0" : "")));
  return execute_in_transaction(session, without_begin_and_commit(sql));
}

Status run_generated_script(Session& session, const std::string& sql) {
  HELIUM_TRY(session.execute("SET LOCAL search_path TO DEFAULT; SET LOCAL TimeZone TO DEFAULT"));
  return execute_in_transaction(session, sql);
}

std::string without_begin_and_commit(std::string sql) {
  constexpr std::string_view kStatements[] = {"begin ",  "begin work ",  "begin transaction ", "start transaction ",
                                              "commit ", "commit work ", "commit transaction "};
  constexpr size_t kLongest = 20;
  std::string words;  // the first tokens of the current statement, in lowercase
  size_t first = 0;
  for (size_t at = 0; at <= sql.size();) {
    if (at == sql.size() || sql[at] == ';') {
      if (std::ranges::find(kStatements, words) != std::end(kStatements))
        std::replace_if(sql.begin() + first, sql.begin() + at, [](char c) { return c != '\n'; }, ' ');
      words.clear();
      first = ++at;
      continue;
    }
    const std::string_view token = std::string_view(sql).substr(at, end_of_token(sql, at) - at);
    at += token.size();
    if (static_cast<unsigned char>(token[0]) <= ' ' || token.starts_with("--") || token.starts_with("/*") ||
        words.size() > kLongest)
      continue;
    for (const char c : token.substr(0, kLongest)) words += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    words += ' ';
  }
  return sql;
}

}  // namespace helium::diff::merge
