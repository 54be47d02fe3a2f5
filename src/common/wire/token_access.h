// Describes which JSON Web Tokens the proxy accepts for a branch, and which of its databases have a Data API. It is a
// part of the branch's routes (route.h). The types are plain values. docs/protocols/proxy.md describes the fields.

#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace helium::wire {

// The file in an endpoint's directory with which the proxy signs a token's claims, and PostgreSQL checks them. The
// agent creates it. It holds two random keys of 64 bytes, and the signature is SHA-256(second, SHA-256(first, claims)).
inline constexpr const char* kClaimsKeyFile = "claims_key";
inline constexpr size_t kClaimsKeyBytes = 128;
// A token counts as valid this long before and after its stated period, because the issuer's clock may differ.
inline constexpr int kTokenLeewaySeconds = 30;

struct TokenIssuer {
  std::string keys;                // A JWK Set as JSON. Empty if it could not be fetched yet.
  std::string audience;            // If not empty, a token's `aud` must contain it.
  std::vector<std::string> roles;  // The roles that its tokens may use. The first one is the default.
  friend bool operator==(const TokenIssuer&, const TokenIssuer&) = default;
};

struct DataApiSettings {
  std::vector<std::string> schemas{"public"};
  std::string anonymous_role;        // The role of requests without a token. If empty, they are refused.
  std::string role_claim = ".role";  // The path of the claim that names a token's role.
  std::string origins;               // The origins that may read responses, separated by commas. Empty means all.
  uint64_t max_rows = 0;             // 0 means no limit.
  std::string extra_search_path = "public";  // The schemas that follow a request's own, separated by commas.
  bool allows_aggregates = false;
  friend bool operator==(const DataApiSettings&, const DataApiSettings&) = default;
};

struct TokenAccess {
  std::vector<TokenIssuer> issuers;
  std::map<std::string, DataApiSettings> data_apis;  // by database
  // The roles of tokens and of anonymous requests, with the passwords with which the proxy logs in as them. A password
  // is empty if the control plane does not have it. No client may log in as one of these roles with a password.
  std::map<std::string, std::string> passwords;
  friend bool operator==(const TokenAccess&, const TokenAccess&) = default;
};

}  // namespace helium::wire
