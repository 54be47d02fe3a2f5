#include "control/features/webhooks/dispatcher.h"

#include <set>
#include <thread>

#include "common/base/log.h"
#include "common/state/log_limiter.h"
#include "control/core/catalog/password_encryption.h"
#include "control/core/public_request.h"
#include "control/features/webhooks/delivery_rules.h"

namespace helium::control {
namespace {

constexpr std::chrono::seconds kWebhookTimeout{15}, kPauseAfterStoreFailure{10};
constexpr uint64_t kWebhookResponseBytesMax = 256 << 10;

// Takes the place of the role's name in password_encryption.h. No role's name contains a zero byte.
std::string secret_context(const Webhook& webhook) { return '\0' + webhook.id; }

Result<std::vector<std::string>> signing_secrets(const state::Cluster& cluster, const Webhook& webhook) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(webhook.project));
  std::vector<std::string> secrets{webhook.sealed_secret};
  if (state::unix_millis() < webhook.previous_secret_until) secrets.push_back(webhook.sealed_previous_secret);
  for (std::string& each : secrets) {
    HELIUM_ASSIGN(each, decrypt_password(cluster, tenant, secret_context(webhook), each));
  }
  return secrets;
}

// Returns the receiver's status. The messages of the errors are for the tenant.
Result<int> send_delivery(const state::Cluster& cluster, const Webhook& webhook, const Delivery& delivery) {
  const Result<std::vector<std::string>> secrets = signing_secrets(cluster, webhook);
  if (!secrets) return fail(ErrorCode::kCorrupt, "the signing secret cannot be decrypted and must be rotated");
  const std::string timestamp = std::to_string(state::unix_millis() / 1000);
  s3::Request request{.method = "POST",
                      .headers = {{"content-type", "application/json"},
                                  {"webhook-id", delivery.id},
                                  {"webhook-timestamp", timestamp},
                                  {"webhook-signature", sign_delivery(delivery, timestamp, *secrets)}},
                      .body = s3::Body::of(as_bytes(delivery.payload)),
                      .response_max_bytes = kWebhookResponseBytesMax};
  HELIUM_ASSIGN(
      const s3::Response response,
      send_public_request(webhook.url, std::move(request), cluster.config.control.webhook_networks, kWebhookTimeout));
  return response.status;
}

// Sends the webhook's due deliveries, oldest first, until one fails.
Status send_due_deliveries(state::Cluster& cluster, const std::string& webhook_id) {
  HELIUM_ASSIGN(
      std::vector<Delivery> due,
      select_documents<Delivery>(cluster, {.kind = kPendingDeliveryKind,
                                           .label = webhook_id,
                                           .field_below = std::pair("next_attempt_at", state::unix_millis() + 1)}));
  for (; !due.empty(); due.pop_back()) {
    Delivery& delivery = due.back();
    const auto is_queued = [&] { return cluster.state().find(kPendingDeliveryKind, delivery.id).has_value(); };
    const Result<Webhook> webhook = load_webhook(cluster, webhook_id);
    if (!webhook && webhook.error().code != ErrorCode::kNotFound) return fail(webhook.error());
    // An event can be committed without the cluster lock while its webhook is being deleted.
    if (!webhook)
      return cluster.state().put(webhook_removal(cluster, webhook_id).value_or(std::vector<state::Document>()));
    if (!is_queued()) continue;
    const Result<int> response = webhook->is_enabled ? send_delivery(cluster, *webhook, delivery)
                                                     : fail(ErrorCode::kUnavailable, "the webhook is disabled");
    record_attempt(delivery, response, state::unix_millis());
    HELIUM_TRY(cluster.update(TenantId(), [&](state::ClusterConfig&) {
      if (!is_queued()) return Status();  // The webhook or its project was deleted during the request.
      for (state::Document& each : delivery_documents(cluster, delivery)) cluster.stage(std::move(each));
      return Status();
    }));
    if (delivery.status == "failed")
      log::info("an event could not be delivered to a webhook",
                {{"project", delivery.project}, {"webhook", webhook_id}, {"why", delivery.error}});
    if (delivery.status != "delivered") break;
  }
  return {};
}

}  // namespace

Status start_due_deliveries(Engine& engine, const state::Cluster& cluster) {
  const auto due = cluster.state().records().select(
      {.kind = kPendingDeliveryKind, .field_below = std::pair("next_attempt_at", state::unix_millis() + 1)});
  std::set<std::string> webhooks;
  for (size_t i = 0; due && i < due->size(); ++i) webhooks.insert((*due)[i].labels.begin(), (*due)[i].labels.end());
  for (const std::string& id : webhooks) {
    engine.start_task({"webhooks", 512}, id, [id](state::Cluster& own) {
      const Status sent = send_due_deliveries(own, id);
      if (sent) return;
      static LogLimiter failures(1);
      if (failures.admit(sent.error().message))
        log::warn("could not record the delivery of an event, and will send it again", {{"error", sent.error()}});
      // The delivery is still due. Without a pause, a full disk would make every tick repeat its request.
      std::this_thread::sleep_for(kPauseAfterStoreFailure);
    });
  }
  return due ? Status() : fail(due.error());
}

Result<std::string> seal_webhook_secret(const state::Cluster& cluster, const Webhook& webhook,
                                        const std::string& secret) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(webhook.project));
  return encrypt_password(cluster, tenant, secret_context(webhook), secret);
}

}  // namespace helium::control
