#include "proxy/sql/token_claims.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "common/base/sha256.h"

namespace helium::proxy {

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

bool is_allowed_with_token(std::string_view command_tag) {
  constexpr std::string_view kAllowed[] = {"SELECT ", "INSERT ", "UPDATE ", "DELETE ", "MERGE "};
  return std::ranges::any_of(kAllowed, [&](std::string_view word) { return command_tag.starts_with(word); });
}

}  // namespace helium::proxy
