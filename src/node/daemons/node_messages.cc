#include "node/daemons/node_messages.h"

#include "common/auth/base64.h"
#include "common/base/sha256.h"

namespace helium::node {

std::string join_token_id(std::string_view token) {
  return auth::to_base64(hmac_sha256(as_bytes(token), {as_bytes("token id")}), auth::Base64::kUrl).substr(0, 22);
}

ProvenMessage prove(std::string_view token, const JoinKeys& keys, JoinDirection direction, std::string body) {
  const std::string_view purpose = direction == JoinDirection::kRequest ? "join request " : "join response";
  const Sha256::Digest proof =
      hmac_sha256(as_bytes(token), {as_bytes(purpose), std::as_bytes(std::span(keys.node.bytes)),
                                    std::as_bytes(std::span(keys.control.bytes)), as_bytes(body)});
  return {join_token_id(token), std::move(body), auth::to_base64(proof)};
}

bool is_proven(const ProvenMessage& message, std::string_view token, const JoinKeys& keys, JoinDirection direction) {
  return equal_secrets(as_bytes(message.proof), as_bytes(prove(token, keys, direction, message.body).proof));
}

}  // namespace helium::node
