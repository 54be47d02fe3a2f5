#include "common/web_token/signature.h"

#include <jwt.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>

#include <algorithm>
#include <memory>

#include "common/auth/base64.h"
#include "common/base/text/json.h"

namespace helium::jwt {
namespace {

using nlohmann::json;

struct Algorithm {
  std::string_view name;
  jwt_alg_t id;
  std::string_view key_type, curve;
};
constexpr Algorithm kAlgorithms[] = {
    {"RS256", JWT_ALG_RS256, "RSA", ""},        {"RS384", JWT_ALG_RS384, "RSA", ""},
    {"RS512", JWT_ALG_RS512, "RSA", ""},        {"ES256", JWT_ALG_ES256, "EC", "P-256"},
    {"ES384", JWT_ALG_ES384, "EC", "P-384"},    {"EdDSA", JWT_ALG_NONE, "OKP", "Ed25519"},
    {"Ed25519", JWT_ALG_NONE, "OKP", "Ed25519"}};
constexpr size_t kTokenBytesMax = 32 << 10;

template <typename T, typename Free>
std::unique_ptr<T, Free> owned(T* pointer, Free free) {
  return {pointer, free};
}

std::string text_of(const json& object, const char* field, const std::string& default_value = "") {
  return object.contains(field) && object[field].is_string() ? object[field].get<std::string>() : default_value;
}

Bytes bytes_of(const json& key, const char* field) {
  return auth::from_base64(text_of(key, field), auth::Base64::kUrl).value_or(Bytes());
}

json decode_part(std::string_view part) {
  const Bytes bytes = auth::from_base64(part, auth::Base64::kUrl).value_or(Bytes());
  const auto is_shallow = [](int depth, json::parse_event_t, json&) { return depth <= 16; };
  return try_parse_json(as_text(bytes), is_shallow);
}

// Converts a JWK to the PEM form that libjwt reads. Returns an empty string if the key is malformed or has an unusable
// size.
std::string public_key_pem(const json& key, const Algorithm& algorithm) {
  const auto number = [&](const char* field) {
    const Bytes bytes = bytes_of(key, field);
    return owned(BN_bin2bn(reinterpret_cast<const uint8_t*>(bytes.data()), static_cast<int>(bytes.size()), nullptr),
                 BN_free);
  };
  const auto modulus = number("n"), exponent = number("e");
  const std::string point = "\x04" + std::string(as_text(bytes_of(key, "x"))).append(as_text(bytes_of(key, "y")));
  const auto builder = owned(OSSL_PARAM_BLD_new(), OSSL_PARAM_BLD_free);
  if (!builder || !modulus || !exponent) return "";
  if (algorithm.key_type == "RSA") {
    // A tenant chooses the keys. A large modulus or exponent would make each verification slow.
    if (BN_num_bits(modulus.get()) < 2048 || BN_num_bits(modulus.get()) > 8192 || BN_num_bits(exponent.get()) > 33)
      return "";
    OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_N, modulus.get());
    OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_E, exponent.get());
  } else {
    OSSL_PARAM_BLD_push_utf8_string(builder.get(), OSSL_PKEY_PARAM_GROUP_NAME, algorithm.curve.data(), 0);
    OSSL_PARAM_BLD_push_octet_string(builder.get(), OSSL_PKEY_PARAM_PUB_KEY, point.data(), point.size());
  }
  const auto parameters = owned(OSSL_PARAM_BLD_to_param(builder.get()), OSSL_PARAM_free);
  const auto context =
      owned(EVP_PKEY_CTX_new_from_name(nullptr, algorithm.key_type.data(), nullptr), EVP_PKEY_CTX_free);
  EVP_PKEY* created = nullptr;
  if (!parameters || !context || EVP_PKEY_fromdata_init(context.get()) != 1 ||
      EVP_PKEY_fromdata(context.get(), &created, EVP_PKEY_PUBLIC_KEY, parameters.get()) != 1)
    return "";
  const auto public_key = owned(created, EVP_PKEY_free);
  const auto output = owned(BIO_new(BIO_s_mem()), BIO_free);
  if (!output || PEM_write_bio_PUBKEY(output.get(), public_key.get()) != 1) return "";
  char* text = nullptr;
  const long size = BIO_get_mem_data(output.get(), &text);
  return {text, static_cast<size_t>(size)};
}

// libjwt 1.10 has no EdDSA, so OpenSSL verifies the signature directly (RFC 8037 section 3.1).
bool has_ed25519_signature(std::string_view token, const json& key) {
  const auto data_of = [](const auto& bytes) { return reinterpret_cast<const uint8_t*>(bytes.data()); };
  const std::string_view text = token.substr(0, token.rfind('.'));
  const Bytes signature = auth::from_base64(token.substr(text.size() + 1), auth::Base64::kUrl).value_or(Bytes());
  const Bytes point = bytes_of(key, "x");
  const auto public_key =
      owned(EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nullptr, data_of(point), point.size()), EVP_PKEY_free);
  const auto context = owned(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  const bool is_valid =
      !point.empty() && !signature.empty() && public_key && context &&
      EVP_DigestVerifyInit(context.get(), nullptr, nullptr, nullptr, public_key.get()) == 1 &&
      EVP_DigestVerify(context.get(), data_of(signature), signature.size(), data_of(text), text.size()) == 1;
  ERR_clear_error();
  return is_valid;
}

bool is_signed_by(const std::string& token, const json& key, const Algorithm& algorithm) {
  if (algorithm.key_type == "OKP") return has_ed25519_signature(token, key);
  const std::string pem = public_key_pem(key, algorithm);
  jwt_t* decoded = nullptr;
  // libjwt skips the verification if it gets no key, and takes the algorithm from the token.
  const bool is_valid = !pem.empty() &&
                        jwt_decode(&decoded, token.c_str(), reinterpret_cast<const uint8_t*>(pem.data()),
                                   static_cast<int>(pem.size())) == 0 &&
                        jwt_get_alg(decoded) == algorithm.id;
  jwt_free(decoded);
  ERR_clear_error();  // An entry in OpenSSL's error queue would make this thread's next TLS call fail.
  return is_valid;
}

}  // namespace

Result<json> verify_signature(const std::string& token, const json& jwks) {
  if (token.size() > kTokenBytesMax || std::ranges::count(token, '.') != 2 || token.contains('\0'))
    return fail(ErrorCode::kInvalid, "the token is not a signed JWT");
  const size_t first_dot = token.find('.'), last_dot = token.rfind('.');
  const json header = decode_part(token.substr(0, first_dot));
  const json claims = decode_part(token.substr(first_dot + 1, last_dot - first_dot - 1));
  if (!header.is_object() || !claims.is_object() || header.contains("crit"))
    return fail(ErrorCode::kInvalid, "the token is not a signed JWT");
  const std::string name = text_of(header, "alg"), key_id = text_of(header, "kid");
  const Algorithm* algorithm = std::ranges::find(kAlgorithms, std::string_view(name), &Algorithm::name);
  if (algorithm == std::end(kAlgorithms))
    return fail(ErrorCode::kInvalid, "the token's algorithm must be RS256, RS384, RS512, ES256, ES384 or EdDSA");
  if (jwks.contains("keys") && jwks["keys"].is_array()) {
    for (const json& key : jwks["keys"]) {
      const bool is_candidate = text_of(key, "kty") == algorithm->key_type && text_of(key, "crv") == algorithm->curve &&
                                text_of(key, "use", "sig") == "sig" && text_of(key, "alg", name) == name &&
                                (key_id.empty() || text_of(key, "kid") == key_id);
      if (is_candidate && is_signed_by(token, key, *algorithm)) return claims;
    }
  }
  return fail(ErrorCode::kNotFound, "the token's signature matches none of the provider's keys");
}

}  // namespace helium::jwt
