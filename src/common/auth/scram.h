// SCRAM-SHA-256 and SCRAM-SHA-256-PLUS as PostgreSQL implements them: verifiers, and both sides of the exchange.
//
// A server that accepts a proof learns the client key. With that key it can log in, without the password, to another
// server that has the same verifier. The proxy relies on this. A client key must be kept as secret as a password.
//
// All functions except make_verifier() are pure. Passwords are used unchanged, so the caller must apply SASLprep (which
// does not change ASCII). A message that violates the protocol fails with kCorrupt, and a wrong proof fails with
// kInvalid. Error messages never quote the input.
// Source: RFC 5802, 7677, 5929; PostgreSQL's auth-scram.c.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/result.h"
#include "common/base/sha256.h"

namespace helium::auth {

inline constexpr std::string_view kScram = "SCRAM-SHA-256";
inline constexpr std::string_view kScramPlus = "SCRAM-SHA-256-PLUS";
inline constexpr uint32_t kScramIterations = 4096;

using ScramKey = Sha256::Digest;

struct ScramVerifier {
  uint32_t iterations = kScramIterations;
  Bytes salt;
  ScramKey stored_key{};
  ScramKey server_key{};
  friend bool operator==(const ScramVerifier&, const ScramVerifier&) = default;
};

// Formats a verifier as in pg_authid: "SCRAM-SHA-256$iterations:salt$stored key:server key".
std::string format_verifier(const ScramVerifier& verifier);
std::optional<ScramVerifier> parse_verifier(std::string_view text);
// Returns a formatted verifier with a random salt, suitable for CREATE ROLE ... PASSWORD. Takes a few milliseconds.
std::string make_verifier(std::string_view password);
ScramVerifier derive_verifier(std::string_view password, ByteView salt, uint32_t iterations);
// Returns a fake verifier for a role that has none. The result is the same on every call, looks real to a client, and
// matches no password.
ScramVerifier mock_verifier(ByteView secret, std::string_view name);
// Returns the client key if the password is correct. The running time is proportional to the verifier's iteration
// count.
std::optional<ScramKey> check_password(const ScramVerifier& verifier, std::string_view password);

class ScramServer {
 public:
  // `binding` is the hash of the server's certificate (tls-server-end-point) if SCRAM-SHA-256-PLUS was offered, and
  // empty otherwise. `nonce` must be random and must not contain commas.
  ScramServer(ScramVerifier verifier, Bytes binding, std::string nonce)
      : verifier_(std::move(verifier)), binding_(std::move(binding)), nonce_(std::move(nonce)) {}

  // Call first() and then last(), once each. Each takes the client's message and returns the response to send.
  Result<std::string> first(std::string_view mechanism, std::string_view client_first);
  Result<std::string> last(std::string_view client_final);
  const ScramKey& client_key() const { return client_key_; }  // Valid after last() has succeeded.

 private:
  ScramVerifier verifier_;
  Bytes binding_;
  std::string nonce_;
  std::string expected_;  // The prefix that the client's final message must have.
  std::string transcript_;
  ScramKey client_key_{};
};

// The client side of the exchange. It does not support channel binding.
class ScramClient {
 public:
  ScramClient(ScramVerifier verifier, const ScramKey& client_key, std::string nonce)
      : verifier_(std::move(verifier)), client_key_(client_key), nonce_(std::move(nonce)) {}

  // Call first(), last() and verify() in this order, once each.
  std::string first() const { return "n,,n=,r=" + nonce_; }
  Result<std::string> last(std::string_view server_first);
  Status verify(std::string_view server_final) const;  // Checks that the server also has the verifier.

 private:
  ScramVerifier verifier_;
  ScramKey client_key_;
  std::string nonce_;
  std::string transcript_;
};

}  // namespace helium::auth
