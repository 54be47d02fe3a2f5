// SCRAM-SHA-256 and -PLUS as PostgreSQL speaks them: verifiers, and both sides of the exchange.
//
// A server that accepts a proof has learned the client key. With it, and without the password, it can log in to another server
// that has the same verifier: so does the proxy. A client key is as secret as a password.
//
// Pure but for make_verifier(). Passwords are taken as they are: SASLprep, which leaves ASCII alone, is the caller's.
// Errors: kCorrupt: a message that the protocol does not allow; kInvalid: a wrong proof. Their texts quote no input.
// Source: RFC 5802, 7677, 5929; PostgreSQL's auth-scram.c.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "base/sha256.h"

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

// As in pg_authid: "SCRAM-SHA-256$iterations:salt$stored key:server key".
std::string format_verifier(const ScramVerifier& verifier);
std::optional<ScramVerifier> parse_verifier(std::string_view text);
// With a random salt: what CREATE ROLE … PASSWORD takes. Some milliseconds.
std::string make_verifier(std::string_view password);
ScramVerifier derive_verifier(std::string_view password, ByteView salt, uint32_t iterations);
// For a name that has no verifier: the same each time, like a real one to a client, and no password fits it.
ScramVerifier mock_verifier(ByteView secret, std::string_view name);
// The client key, if the password is right. Takes time in proportion to the verifier's iterations.
std::optional<ScramKey> check_password(const ScramVerifier& verifier, std::string_view password);

class ScramServer {
 public:
  // `binding`: the hash of our certificate (tls-server-end-point) if -PLUS was offered, else empty. `nonce`: random, without
  // commas.
  ScramServer(ScramVerifier verifier, Bytes binding, std::string nonce)
      : verifier_(std::move(verifier)), binding_(std::move(binding)), nonce_(std::move(nonce)) {}

  // Each once, in this order; they return the answer.
  Result<std::string> first(std::string_view mechanism, std::string_view client_first);
  Result<std::string> last(std::string_view client_final);
  const ScramKey& client_key() const { return client_key_; }  // after last() has succeeded

 private:
  ScramVerifier verifier_;
  Bytes binding_;
  std::string nonce_;
  std::string expected_;  // how the client's final message must begin
  std::string transcript_;
  ScramKey client_key_{};
};

// Without channel binding.
class ScramClient {
 public:
  ScramClient(ScramVerifier verifier, const ScramKey& client_key, std::string nonce)
      : verifier_(std::move(verifier)), client_key_(client_key), nonce_(std::move(nonce)) {}

  // Each once, in this order.
  std::string first() const { return "n,,n=,r=" + nonce_; }
  Result<std::string> last(std::string_view server_first);
  Status verify(std::string_view server_final) const;  // that the server has the verifier too

 private:
  ScramVerifier verifier_;
  ScramKey client_key_;
  std::string nonce_;
  std::string transcript_;
};

}  // namespace helium::auth
