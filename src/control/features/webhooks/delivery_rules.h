// Signs the requests of webhooks, and decides when a delivery is attempted again. Does no I/O.
// Source: the Standard Webhooks specification 1.0.0.
#pragma once

#include "control/core/events/records.h"

namespace helium::control {

// A delivery is given up at its first failure after this time.
inline constexpr int64_t kDeliveryPeriodMs = 24 * 3'600'000;

// Returns "whsec_" followed by 32 random bytes in base64.
std::string new_webhook_secret();
// Returns the value of the header webhook-signature, with one signature for each secret. `timestamp` is the value of
// the header webhook-timestamp.
std::string sign_delivery(const Delivery& delivery, const std::string& timestamp,
                          const std::vector<std::string>& secrets);

// Records an attempt that ended at `now`. `response` is the receiver's HTTP status, or the reason why there is none.
// Only a status of 2xx counts as delivered. The delay before the next attempt doubles from 2 seconds to 1 hour.
void record_attempt(Delivery& delivery, const Result<int>& response, state::UnixMillis now);

}  // namespace helium::control
