// Goal: signatures and retries follow docs/reference/webhooks.md.

#include <gtest/gtest.h>

#include "control/features/webhooks/delivery_rules.h"

namespace helium::control {
namespace {

TEST(Webhooks, ASignatureIsTheHmacOfIdTimestampAndBody) {
  // Computed with: printf 'msg_1.1700000000.{}' | openssl dgst -sha256 -hmac secret -binary | base64
  const std::string expected = "v1,A5oIrJxXPB/PkULSoVu0e4khvPiqpF9vljmhkSKg0FI=";
  EXPECT_EQ(sign_delivery({.id = "msg_1", .payload = "{}"}, "1700000000", {"whsec_c2VjcmV0", "whsec_c2VjcmV0"}),
            expected + " " + expected);
}

TEST(Webhooks, ADeliveryIsRetriedWithGrowingDelaysForADay) {
  Delivery delivery{.created_at = 5, .next_attempt_at = 5};
  int64_t previous_delay = 0;
  while (true) {
    record_attempt(delivery, delivery.attempts % 2 == 0 ? Result<int>(302) : fail(ErrorCode::kTimeout, "timed out"),
                   delivery.next_attempt_at);
    if (!delivery.is_pending()) break;
    const int64_t delay = delivery.next_attempt_at - delivery.last_attempt_at;
    ASSERT_EQ(delay, std::clamp<int64_t>(2 * previous_delay, 2000, 3'600'000));
    previous_delay = delay;
  }
  EXPECT_EQ(delivery.status, "failed");
  EXPECT_GE(delivery.last_attempt_at, 5 + kDeliveryPeriodMs);
  EXPECT_LT(delivery.last_attempt_at, 5 + kDeliveryPeriodMs + 3'600'000);
}

}  // namespace
}  // namespace helium::control
