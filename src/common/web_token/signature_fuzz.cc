// Goal: no token and no key set crashes the verification, and no token passes without the provider's private key.
// The input is a header, claims, a signature and a key, each on a line of its own. It is also used as a whole token.

#include <sstream>
#include <string>

#include "common/auth/base64.h"
#include "common/base/check.h"
#include "common/web_token/signature.h"
#include "common/base/text/json.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  using nlohmann::json;
  // The public keys of RFC 8037 appendix A.2 and RFC 7515 appendix A.3.
  static const json kTrusted = parse_json(R"({"keys": [
      {"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"},
      {"kty": "EC", "crv": "P-256", "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
       "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]})");
  const std::string text(reinterpret_cast<const char*>(data), size);
  std::istringstream input(text);
  std::string header, claims, signature, key;
  for (std::string* line : {&header, &claims, &signature, &key}) std::getline(input, *line);
  const auto encode = [](const std::string& part) { return auth::to_base64(as_bytes(part), auth::Base64::kUrl); };
  const std::string rest = "." + encode(claims.empty() ? "{}" : claims) + "." + encode(signature);

  CHECK(!jwt::verify_signature(text, kTrusted));
  CHECK(!jwt::verify_signature(encode(header) + rest, kTrusted));
  // Valid headers and key types let the input reach the code that builds keys and checks signatures.
  constexpr const char* kKinds[][3] = {{"RS256", "RSA", ""}, {"ES256", "EC", "P-256"}, {"EdDSA", "OKP", "Ed25519"}};
  const auto& [algorithm, type, curve] = kKinds[size % 3];
  const std::string token = encode(json{{"alg", algorithm}}.dump()) + rest;
  const json built{{"kty", type},         {"crv", curve},     {"n", encode(key)},
                   {"e", encode(header)}, {"x", encode(key)}, {"y", encode(header)}};
  CHECK(!jwt::verify_signature(token, kTrusted));
  (void)jwt::verify_signature(token, json{{"keys", json::array({built})}});
  (void)jwt::verify_signature(token, try_parse_json(key));
  return 0;
}
