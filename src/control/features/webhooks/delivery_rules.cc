#include "control/features/webhooks/delivery_rules.h"

#include <algorithm>

#include "common/auth/random.h"
#include "common/base/sha256.h"

namespace helium::control {
namespace {

constexpr std::string_view kWebhookSecretPrefix = "whsec_";
constexpr int64_t kDeliveryDelayMaxMs = 3'600'000;

}  // namespace

std::string new_webhook_secret() { return std::string(kWebhookSecretPrefix) + auth::to_base64(auth::random_bytes(32)); }

std::string sign_delivery(const Delivery& delivery, const std::string& timestamp,
                          const std::vector<std::string>& secrets) {
  const std::string content = fmt::format("{}.{}.{}", delivery.id, timestamp, delivery.payload);
  std::string header;
  for (const std::string& secret : secrets) {
    const Bytes key = auth::from_base64(secret.substr(kWebhookSecretPrefix.size())).value_or(Bytes());
    header += (header.empty() ? "v1," : " v1,") + auth::to_base64(hmac_sha256(key, {as_bytes(content)}));
  }
  return header;
}

void record_attempt(Delivery& delivery, const Result<int>& response, state::UnixMillis now) {
  ++delivery.attempts;
  delivery.last_attempt_at = now;
  delivery.response_status = response.value_or(0);
  if (delivery.response_status / 100 == 2) {
    delivery.status = "delivered";
    delivery.error.clear();
    return;
  }
  delivery.error = response ? fmt::format("the server responded with status {}", *response) : response.error().message;
  if (now - delivery.created_at >= kDeliveryPeriodMs) delivery.status = "failed";
  delivery.next_attempt_at = now + std::min(int64_t{1000} << std::min(delivery.attempts, 20), kDeliveryDelayMaxMs);
}

}  // namespace helium::control
