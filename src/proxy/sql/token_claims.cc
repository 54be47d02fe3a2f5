#include "proxy/sql/token_claims.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <ranges>

#include "common/base/sha256.h"
#include "proxy/session/greeting.h"

namespace helium::proxy {
namespace {

// Skips white space, comments and opening parentheses. Source: scan.l of PostgreSQL 18.
std::string_view skip_to_first_word(std::string_view sql) {
  for (size_t comment_depth = 0; !sql.empty();) {
    size_t size = 1;
    if (sql.starts_with("/*") || (comment_depth > 0 && sql.starts_with("*/"))) {
      comment_depth = sql[0] == '/' ? comment_depth + 1 : comment_depth - 1;
      size = 2;
    } else if (comment_depth == 0 && sql.starts_with("--")) {
      size = std::min(sql.find_first_of("\r\n"), sql.size());
    } else if (comment_depth == 0 && !std::string_view(" \t\r\n\f\v(").contains(sql[0])) {
      break;
    }
    sql.remove_prefix(size);
  }
  return sql;
}

}  // namespace

Status check_token_claims(const nlohmann::json& claims, const wire::TokenIssuer& issuer, int64_t now) {
  const auto time_of = [&](const char* name) {
    return claims.contains(name) && claims[name].is_number() ? std::optional(claims[name].get<double>()) : std::nullopt;
  };
  if (!time_of("exp")) return fail(ErrorCode::kInvalid, "the token has no expiry time");
  if (*time_of("exp") + wire::kTokenLeewaySeconds < static_cast<double>(now))
    return fail(ErrorCode::kInvalid, "the token has expired");
  if (time_of("nbf").value_or(0) - wire::kTokenLeewaySeconds > static_cast<double>(now))
    return fail(ErrorCode::kInvalid, "the token is not valid yet");
  if (issuer.audience.empty()) return {};
  // Iterating over a JSON string yields that one string.
  const nlohmann::json audiences = claims.value("aud", nlohmann::json()), expected = issuer.audience;
  if (!audiences.is_object() && std::find(audiences.begin(), audiences.end(), expected) != audiences.end()) return {};
  return fail(ErrorCode::kInvalid, "the token is meant for another audience");
}

std::string claim_at(const nlohmann::json& claims, std::string_view path) {
  const nlohmann::json* value = &claims;
  for (const auto part : std::views::split(path, '.') | std::views::drop(1)) {
    const auto found = value->find(std::string(part.begin(), part.end()));
    if (found == value->end()) return "";
    value = &*found;
  }
  return value->is_string() ? value->get<std::string>() : "";
}

Result<std::string> choose_token_role(const wire::TokenAccess& access, const wire::TokenIssuer& issuer,
                                      const std::string& requested, const std::string& claimed) {
  std::string role = requested.empty() ? claimed : requested;
  if (role.empty() && !issuer.roles.empty()) role = issuer.roles.front();
  if (std::ranges::count(issuer.roles, role) == 0 || (claimed != role && access.passwords.contains(claimed)))
    return fail(ErrorCode::kInvalid, fmt::format("the token may not use the role \"{}\"", printable(role)));
  return role;
}

SqlStatement claims_statement(const nlohmann::json& claims, std::string_view key) {
  // The text is ASCII, so that it has the same bytes in every database encoding.
  std::string text = claims.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
  const Sha256::Digest inner = Sha256().add(as_bytes(key.substr(0, key.size() / 2))).add(as_bytes(text)).finish();
  std::string signature;
  for (const std::byte byte : Sha256().add(as_bytes(key.substr(key.size() / 2))).add(inner).finish())
    signature += fmt::format("{:02x}", static_cast<unsigned>(byte));
  return {"SELECT pg_catalog.set_config('request.jwt.claims', $1, true), "
          "pg_catalog.set_config('request.jwt.signature', $2, true)",
          {std::move(text), std::move(signature)}};
}

bool is_allowed_with_token(std::string_view sql) {
  constexpr std::string_view kAllowed[] = {"select", "insert", "update", "delete", "merge", "with", "values", "table"};
  std::string word;
  for (const unsigned char c : skip_to_first_word(sql)) {
    if (!std::isalpha(c)) break;
    word += static_cast<char>(std::tolower(c));
  }
  return std::ranges::count(kAllowed, word) > 0;
}

}  // namespace helium::proxy
