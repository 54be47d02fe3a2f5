#include "control/features/people/oidc.h"

#include <algorithm>

#include "common/base/text/json.h"
#include "common/base/text/percent_encoding.h"
#include "common/object_store/s3/http_connection.h"
#include "common/state/error_codes.h"
#include "common/web_token/signature.h"
#include "control/features/people/records.h"

namespace helium::people {
namespace {

using nlohmann::json;

constexpr std::chrono::seconds kProviderTimeout{10};
constexpr int64_t kClockSkewSeconds = 60;

std::string state_of(const std::string& secret) { return digest_of("state " + secret); }
std::string nonce_of(const std::string& secret) { return digest_of("nonce " + secret); }

std::string form_encoded(const std::map<std::string, std::string>& fields) {
  std::string text;
  for (const auto& [name, value] : fields) text += (text.empty() ? "" : "&") + name + "=" + percent_encode(value);
  return text;
}

std::unexpected<Error> sign_in_refused(std::string detail) {
  return fail(Error{.code = kUnauthenticated,
                    .message = "single sign-on failed",
                    .detail = std::move(detail),
                    .hint = "Try again. If it fails again, the server's operator can find the reason in the log."});
}

std::unexpected<Error> provider_failed(std::string detail) {
  return fail(Error{.code = kTemporarilyUnavailable,
                    .message = "the identity provider did not respond as expected",
                    .detail = std::move(detail)});
}

std::string origin_of(const std::string& url) { return url.substr(0, url.find('/', std::string("https://").size())); }

bool is_secure_url(const std::string& url) {
  std::string origin = origin_of(url);
  if (origin.starts_with("https://")) return true;
  if (const size_t colon = origin.find_last_not_of("0123456789"); colon < origin.size() && origin[colon] == ':')
    origin.resize(colon);
  return origin == "http://localhost" || origin == "http://127.0.0.1";
}

// Sends a GET, or a POST if there is a `form`, and returns the JSON object in the response.
Result<json> call_provider(const std::string& url, s3::Fields headers = {}, const std::string& form = "") {
  if (!is_secure_url(url)) return provider_failed(fmt::format("the URL '{}' does not begin with https://", url));
  const std::string target = url.substr(origin_of(url).size());
  const size_t query = std::min(target.find('?'), target.size());
  headers["accept"] = "application/json";
  if (!form.empty()) headers["content-type"] = "application/x-www-form-urlencoded";
  const s3::Request request{.method = form.empty() ? "GET" : "POST",
                            .path = target.substr(0, query),
                            .query = target.substr(std::min(query + 1, target.size())),
                            .headers = std::move(headers),
                            .body = s3::Body::of(as_bytes(form)),
                            .response_max_bytes = 1 << 20};
  HELIUM_ASSIGN(const auto connection, s3::HttpConnection::create(origin_of(url), ""));
  const auto deadline = std::chrono::steady_clock::now() + kProviderTimeout;
  const Result<s3::Response> response = connection->exchange(request, [&](uint64_t) -> Status {
    if (std::chrono::steady_clock::now() < deadline) return {};
    return fail(ErrorCode::kTimeout, "timed out");
  });
  if (!response) return provider_failed(fmt::format("{}: {}", url, response.error().message));
  json body = try_parse_json(as_text(response->body));
  if (response->ok() && body.is_object()) return body;
  const std::string detail = fmt::format("{} returned status {} {} {}", url, response->status, string_in(body, "error"),
                                         string_in(body, "error_description"));
  return body.contains("error") ? sign_in_refused(detail) : provider_failed(detail);
}

Result<json> exchange_code(const OidcClient& client, const json& provider, const std::string& code,
                           const std::string& verifier) {
  std::map<std::string, std::string> form{{"grant_type", "authorization_code"},
                                          {"code", code},
                                          {"redirect_uri", client.redirect_uri},
                                          {"code_verifier", verifier},
                                          {"client_id", client.client_id}};
  s3::Fields headers;
  const json methods = provider.value("token_endpoint_auth_methods_supported", json::array({"client_secret_basic"}));
  if (!client.client_secret.empty() && std::ranges::count(methods, json("client_secret_basic")) > 0) {
    headers["authorization"] =
        "Basic " +
        auth::to_base64(as_bytes(percent_encode(client.client_id) + ":" + percent_encode(client.client_secret)));
  } else if (!client.client_secret.empty()) {
    form["client_secret"] = client.client_secret;
  }
  return call_provider(string_in(provider, "token_endpoint"), headers, form_encoded(form));
}

}  // namespace

Result<json> discover_provider(const std::string& issuer) {
  HELIUM_ASSIGN(json provider,
                call_provider(issuer + (issuer.ends_with('/') ? "" : "/") + ".well-known/openid-configuration"));
  if (string_in(provider, "issuer") != issuer)
    return provider_failed(
        fmt::format("the provider's issuer is '{}', not '{}'", string_in(provider, "issuer"), issuer));
  if (!is_secure_url(string_in(provider, "authorization_endpoint")))
    return provider_failed("the provider's authorization_endpoint does not begin with https://");
  return provider;
}

Result<std::string> authorization_url(const OidcClient& client, const std::string& secret) {
  HELIUM_ASSIGN(const json provider, discover_provider(client.issuer));
  const std::string page = string_in(provider, "authorization_endpoint");
  return page + (page.contains('?') ? "&" : "?") +
         form_encoded({{"response_type", "code"},
                       {"client_id", client.client_id},
                       {"redirect_uri", client.redirect_uri},
                       {"scope", client.scopes},
                       {"state", state_of(secret)},
                       {"nonce", nonce_of(secret)},
                       {"code_challenge", digest_of(secret)},
                       {"code_challenge_method", "S256"}});
}

Status check_id_token(const json& claims, const OidcClient& client, const std::string& nonce, int64_t now) {
  if (string_in(claims, "iss") != client.issuer) return sign_in_refused("the ID token has another issuer");
  const json audience = claims.value("aud", json::array());
  // Iterating over a JSON string yields the string itself.
  if (std::ranges::count(audience, json(client.client_id)) == 0 ||
      ((audience.size() > 1 || claims.contains("azp")) && string_in(claims, "azp") != client.client_id))
    return sign_in_refused("the ID token is for another client");
  const json expiry = claims.value("exp", json());
  if (!expiry.is_number() || expiry.get<double>() + kClockSkewSeconds < static_cast<double>(now))
    return sign_in_refused("the ID token has expired; check this machine's clock");
  if (string_in(claims, "nonce") != nonce) return sign_in_refused("the ID token belongs to another sign-in");
  if (string_in(claims, "sub").empty()) return sign_in_refused("the ID token has no subject");
  return {};
}

Result<json> finish_authorization(const OidcClient& client, const std::string& secret, const OidcCallback& callback,
                                  const std::string& groups_claim) {
  if (secret.empty() || callback.state != state_of(secret))
    return sign_in_refused("this browser did not start the sign-in, or started it more than 10 minutes ago");
  HELIUM_ASSIGN(const json provider, discover_provider(client.issuer));
  HELIUM_ASSIGN(const json tokens, exchange_code(client, provider, callback.code, secret));
  HELIUM_ASSIGN(const json keys, call_provider(string_in(provider, "jwks_uri")));
  const Result<json> claims = jwt::verify_signature(string_in(tokens, "id_token"), keys);
  if (!claims) return sign_in_refused(claims.error().message);
  HELIUM_TRY(check_id_token(*claims, client, nonce_of(secret), state::unix_millis() / 1000));
  if ((claims->contains("email") && claims->contains(groups_claim)) || !provider.contains("userinfo_endpoint"))
    return claims;
  HELIUM_ASSIGN(json all, call_provider(string_in(provider, "userinfo_endpoint"),
                                        {{"authorization", "Bearer " + string_in(tokens, "access_token")}}));
  if (string_in(all, "sub") != string_in(*claims, "sub")) return sign_in_refused("UserInfo describes another user");
  all.update(*claims);
  return all;
}

}  // namespace helium::people
