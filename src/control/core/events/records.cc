#include "control/core/events/records.h"

#include <algorithm>

#include "common/base/text/fields.h"

namespace helium::control {

HELIUM_FIELDS(Webhook, id, project, url, description, events, is_enabled, sealed_secret, sealed_previous_secret,
              previous_secret_until, created_at, updated_at, source)

state::Document webhook_document(const Webhook& webhook) {
  state::Document document{kWebhookKind, webhook.id, webhook.project, json_text(webhook)};
  if (webhook.is_enabled && !webhook.source.empty()) document.labels.push_back(webhook.source);
  return document;
}

Result<Webhook> load_webhook(const state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const state::Document found, cluster.state().find(kWebhookKind, id));
  return decode_document<Webhook>(kWebhookKind, found.body);
}

Result<std::vector<Webhook>> list_webhooks(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(auto webhooks, select_documents<Webhook>(cluster, {.kind = kWebhookKind, .owner = to_string(tenant)}));
  std::ranges::reverse(webhooks);
  return webhooks;
}

Result<std::vector<state::Document>> webhook_removal(const state::Cluster& cluster, const std::string& id) {
  std::vector<state::Document> writes{{kWebhookKind, id}};
  for (const char* kind : {kPendingDeliveryKind, kFinishedDeliveryKind}) {
    HELIUM_ASSIGN(const std::vector<state::Document> found,
                  cluster.state().records().select({.kind = kind, .label = id}));
    for (const state::Document& each : found) writes.push_back({kind, each.id});
  }
  return writes;
}

std::vector<state::Document> delivery_documents(const state::Cluster& cluster, const Delivery& delivery) {
  const char* kind = delivery.is_pending() ? kPendingDeliveryKind : kFinishedDeliveryKind;
  std::vector<state::Document> writes{
      {kind, delivery.id, delivery.project, json_text(delivery), 0, {delivery.webhook}}};
  if (delivery.is_pending()) return writes;
  writes.push_back({kPendingDeliveryKind, delivery.id});
  const auto oldest = cluster.state().records().select(
      {.kind = kFinishedDeliveryKind, .label = delivery.webhook, .skip = kFinishedDeliveriesMax - 1});
  for (size_t i = 0; oldest && i < oldest->size(); ++i) {
    if ((*oldest)[i].id != delivery.id) writes.push_back({kFinishedDeliveryKind, (*oldest)[i].id});
  }
  return writes;
}

}  // namespace helium::control
