// Stores a project's webhooks and their deliveries in control.db (docs/formats/control_db.md).
//
// A delivery is one event for one webhook. It is a pending document until it succeeds or is given up, and then becomes
// a finished document, which only serves the list of recent deliveries. Errors: kCorrupt, and those of StateStore.
#pragma once
#include "control/store/cluster.h"
#include "control/store/documents.h"

namespace helium::control {

inline constexpr const char* kWebhookKind = "webhook";
inline constexpr const char* kPendingDeliveryKind = "pending_delivery";
inline constexpr const char* kFinishedDeliveryKind = "finished_delivery";
inline constexpr size_t kWebhooksPerProject = 10;
inline constexpr int64_t kPendingDeliveriesMax = 1000, kFinishedDeliveriesMax = 100;  // For each webhook.

struct Webhook {
  std::string id{}, project{}, url{}, description{};
  std::vector<std::string> events{};  // Event types and groups such as "branch.*". Empty for all events.
  bool is_enabled = true;
  // The signing secrets, encrypted like passwords. The previous one also signs until `previous_secret_until`.
  std::string sealed_secret{}, sealed_previous_secret{};
  state::UnixMillis previous_secret_until = 0, created_at = 0, updated_at = 0;
  // Who has last set the URL or enabled the webhook (control/api/access/derived_access.h). It labels an enabled one.
  std::string source{};
};

// The label of its document is the id of its webhook.
struct Delivery {
  std::string id{};  // The header webhook-id. It is the same in every attempt.
  std::string webhook{}, project{}, event_type{};
  std::string payload{};           // The request's body.
  std::string status = "pending";  // "pending", "delivered" or "failed".
  int attempts = 0;
  int response_status = 0;  // The HTTP status of the last attempt, or 0 if it got no response.
  std::string error{};      // Why the last attempt failed. The project's admins can read it.
  state::UnixMillis created_at = 0, last_attempt_at = 0, next_attempt_at = 0;

  bool is_pending() const { return status == "pending"; }
};
HELIUM_FIELDS(Delivery, id, webhook, project, event_type, payload, status, attempts, response_status, error, created_at,
              last_attempt_at, next_attempt_at)

state::Document webhook_document(const Webhook& webhook);
Result<Webhook> load_webhook(const state::Cluster& cluster, const std::string& id);  // kNotFound if there is none.
Result<std::vector<Webhook>> list_webhooks(const state::Cluster& cluster, const TenantId& tenant);  // Oldest first.
// Returns the writes that remove a webhook and all its deliveries.
Result<std::vector<state::Document>> webhook_removal(const state::Cluster& cluster, const std::string& id);

// Returns the writes that store a delivery. For a finished one, they also remove its pending document and the webhook's
// oldest finished deliveries beyond the limit.
std::vector<state::Document> delivery_documents(const state::Cluster& cluster, const Delivery& delivery);

}  // namespace helium::control
