#include "common/auth/scram.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/auth/base64.h"
#include "common/auth/random.h"
#include "common/base/failpoint.h"

namespace helium::auth {
namespace {

constexpr size_t kSaltBytes = 16;

ScramKey scram_hmac(ByteView key, std::string_view text) { return hmac_sha256(key, {as_bytes(text)}); }

ScramKey exclusive_or(ScramKey x, const ScramKey& y) {
  for (size_t i = 0; i < x.size(); ++i) x[i] ^= y[i];
  return x;
}

// Computes the function Hi() of RFC 5802.
uint32_t new_iterations() { return failpoint_number(Failpoint::kScramIterations).value_or(kScramIterations); }

ScramKey salted_password(std::string_view password, ByteView salt, uint32_t iterations) {
  return pbkdf2_sha256(as_bytes(password), salt, iterations);
}

bool is_client_key(const ScramKey& key, const ScramVerifier& verifier) {
  return equal_secrets(Sha256().add(key).finish(), verifier.stored_key);
}

std::string server_final_of(const ScramVerifier& verifier, std::string_view transcript) {
  return "v=" + to_base64(scram_hmac(verifier.server_key, transcript));
}

// Removes and returns the part of `text` before the first `separator`, or all of it if there is none. The separator is
// removed too.
std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view taken = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(taken.size() + 1, text.size()));
  return taken;
}

std::optional<ScramKey> parse_scram_key(std::string_view text) {
  const std::optional<Bytes> bytes = from_base64(text);
  if (!bytes || bytes->size() != sizeof(ScramKey)) return std::nullopt;
  return load<ScramKey>(bytes->data());
}

bool is_nonce_attribute(std::string_view text) {
  return text.size() > 2 && text.starts_with("r=") &&
         std::ranges::all_of(text, [](char c) { return c > ' ' && c <= '~'; });
}

std::unexpected<Error> malformed_scram(std::string_view reason) {
  return fail(ErrorCode::kCorrupt, fmt::format("malformed SCRAM message: {}", reason));
}

}  // namespace

std::string format_verifier(const ScramVerifier& verifier) {
  return fmt::format("{}${}:{}${}:{}", kScram, verifier.iterations, to_base64(verifier.salt),
                     to_base64(verifier.stored_key), to_base64(verifier.server_key));
}

std::optional<ScramVerifier> parse_verifier(std::string_view text) {
  if (take_until(text, '$') != kScram) return std::nullopt;
  const std::string_view number = take_until(text, ':');
  uint32_t iterations = 0;
  if (std::from_chars(number.begin(), number.end(), iterations).ptr != number.end() || iterations == 0)
    return std::nullopt;
  const std::optional<Bytes> salt = from_base64(take_until(text, '$'));
  const std::optional<ScramKey> stored_key = parse_scram_key(take_until(text, ':'));
  const std::optional<ScramKey> server_key = parse_scram_key(text);
  if (!salt || salt->empty() || !stored_key || !server_key) return std::nullopt;
  return ScramVerifier{iterations, *salt, *stored_key, *server_key};
}

std::string make_verifier(std::string_view password) {
  return format_verifier(derive_verifier(password, random_bytes(kSaltBytes), new_iterations()));
}

ScramVerifier derive_verifier(std::string_view password, ByteView salt, uint32_t iterations) {
  const ScramKey salted = salted_password(password, salt, iterations);
  const ScramKey stored_key = Sha256().add(scram_hmac(salted, "Client Key")).finish();
  return {iterations, Bytes(salt.begin(), salt.end()), stored_key, scram_hmac(salted, "Server Key")};
}

ScramVerifier mock_verifier(ByteView secret, std::string_view name) {
  const ScramKey salt = scram_hmac(secret, name);
  // The verifier's StoredKey is left as all zeros. No input is known to hash to zeros, so no password can match it.
  return {.iterations = new_iterations(), .salt = Bytes(salt.begin(), salt.begin() + kSaltBytes)};
}

std::optional<ScramKey> check_password(const ScramVerifier& verifier, std::string_view password) {
  const ScramKey key = scram_hmac(salted_password(password, verifier.salt, verifier.iterations), "Client Key");
  return is_client_key(key, verifier) ? std::optional(key) : std::nullopt;
}

Result<std::string> ScramServer::first(std::string_view mechanism, std::string_view client_first) {
  const bool binds = mechanism == kScramPlus && !binding_.empty();
  if (!binds && mechanism != kScram) return malformed_scram("the client selected a mechanism that was not offered");
  const std::string_view flag = take_until(client_first, ',');
  if (flag == "y" && !binding_.empty())
    return malformed_scram("the client supports channel binding but thinks that the server does not");
  if (binds ? flag != "p=tls-server-end-point" : flag != "n" && flag != "y")
    return malformed_scram("unexpected channel binding");
  if (!take_until(client_first, ',').empty()) return malformed_scram("an authorization identity is not supported");
  const std::string_view bare = client_first;
  // The user name in the SCRAM message is ignored. As in PostgreSQL, the name in the startup packet is used.
  if (!take_until(client_first, ',').starts_with("n=")) return malformed_scram("the user name is missing");
  const std::string_view nonce = take_until(client_first, ',');
  if (!is_nonce_attribute(nonce)) return malformed_scram("the nonce is missing or invalid");

  const std::string channel = fmt::format("{},,{}", flag, binds ? as_text(binding_) : "");
  expected_ = fmt::format("c={},{}{},", to_base64(as_bytes(channel)), nonce, nonce_);
  std::string response = fmt::format("{}{},s={},i={}", nonce, nonce_, to_base64(verifier_.salt), verifier_.iterations);
  transcript_ = fmt::format("{},{},", bare, response);
  return response;
}

Result<std::string> ScramServer::last(std::string_view client_final) {
  if (expected_.empty() || !client_final.starts_with(expected_))
    return malformed_scram("the channel binding or the nonce does not match");
  const size_t at = client_final.rfind(",p=");
  const std::optional<ScramKey> proof =
      at == std::string_view::npos ? std::nullopt : parse_scram_key(client_final.substr(at + 3));
  if (!proof) return malformed_scram("the proof is missing or invalid");
  transcript_ += client_final.substr(0, at);
  client_key_ = exclusive_or(*proof, scram_hmac(verifier_.stored_key, transcript_));
  if (!is_client_key(client_key_, verifier_)) return fail(ErrorCode::kInvalid, "wrong password");
  return server_final_of(verifier_, transcript_);
}

Result<std::string> ScramClient::last(std::string_view server_first) {
  const std::string_view nonce = server_first.substr(0, server_first.find(','));
  if (!is_nonce_attribute(nonce) || !nonce.substr(2).starts_with(nonce_))
    return malformed_scram("the nonce does not match");
  const std::string without_proof = fmt::format("c=biws,{}", nonce);
  transcript_ = fmt::format("n=,r={},{},{}", nonce_, server_first, without_proof);
  return without_proof + ",p=" + to_base64(exclusive_or(client_key_, scram_hmac(verifier_.stored_key, transcript_)));
}

Status ScramClient::verify(std::string_view server_final) const {
  if (!transcript_.empty() && equal_secrets(as_bytes(server_final), as_bytes(server_final_of(verifier_, transcript_))))
    return {};
  return fail(ErrorCode::kInvalid, "the server's SCRAM signature is wrong");
}

}  // namespace helium::auth
