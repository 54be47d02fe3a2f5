// Handlers for webhooks (docs/reference/webhooks.md). Only admins may use them, because a URL may contain a secret.
#include <algorithm>
#include <regex>

#include "common/base/text/json.h"
#include "control/api/access/derived_access.h"
#include "control/api/call.h"
#include "control/api/views.h"
#include "control/features/webhooks/delivery_rules.h"
#include "control/features/webhooks/dispatcher.h"
#include "control/core/events/events.h"
#include <ranges>

namespace helium::api {
namespace {

constexpr int64_t kPreviousSecretMs = 24 * 3'600'000;

// This check only gives an early error. The address itself is checked at each delivery.
std::string read_webhook_url(const Call& call, const Input& input) {
  static const std::regex kAnyOrigin(R"(https?://[a-z0-9.-]+(:\d{1,5})?)");
  static const std::regex kOriginWithHostName(R"(https://([a-z0-9-]+\.)+(?!localhost\b)[a-z][a-z0-9-]*(:\d{1,5})?)");
  const std::string url = input.required().text(), origin = url.substr(0, url.find('/', url.find("//") + 2));
  if (url.size() > 2000 || origin.size() > 270 || std::ranges::any_of(url, [](char c) { return c < '!' || c > '~'; }))
    input.reject("must have at most 2000 characters, all of them printable ASCII without spaces");
  if (!std::regex_match(origin,
                        call.cluster.config.control.webhook_networks.empty() ? kOriginWithHostName : kAnyOrigin))
    input.reject("must be an https:// URL with a host name in lower case, not an IP address or localhost",
                 "The server's operator can allow other addresses with the setting webhook-networks.");
  return url;
}

std::vector<std::string> read_event_filters(const Input& input) {
  std::vector<std::string> filters;
  for (const Input& each : input.items(50)) {
    const std::string& filter = filters.emplace_back(each.required().text());
    if (std::ranges::none_of(control::kEventTypes, [&](auto type) { return control::event_matches(filter, type); }))
      each.reject("must be an event type, or a group such as branch.*",
                  fmt::format("The types are {}.", fmt::join(control::kEventTypes, ", ")));
  }
  return filters;
}

void read_webhook_fields(Call& call, control::Webhook& webhook) {
  const Input input = call.body["webhook"];
  input.check_known_fields({"url", "events", "description", "enabled"});
  if (input["url"] || webhook.url.empty()) webhook.url = read_webhook_url(call, input["url"]);
  if (input["events"]) webhook.events = read_event_filters(input["events"]);
  webhook.description = input["description"].text(webhook.description);
  const auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  if (webhook.description.size() > 256 || std::ranges::any_of(webhook.description, is_control))
    input["description"].reject("must have at most 256 bytes and no control characters");
  webhook.is_enabled = input["enabled"].flag(webhook.is_enabled);
  if (input["url"] || input["enabled"]) webhook.source = grant_source(call, people::Role::kAdmin);
  webhook.updated_at = state::unix_millis();
}

json webhook_view(const control::Webhook& webhook) {
  return {{"id", webhook.id},
          {"url", webhook.url},
          {"events", webhook.events},
          {"description", webhook.description},
          {"enabled", webhook.is_enabled},
          {"created_at", rfc3339(webhook.created_at)},
          {"updated_at", rfc3339(webhook.updated_at)}};
}

json delivery_view(const control::Delivery& delivery) {
  json view{{"id", delivery.id},
            {"event_type", delivery.event_type},
            {"status", delivery.status},
            {"attempts", delivery.attempts},
            {"created_at", rfc3339(delivery.created_at)},
            {"payload", parse_json(delivery.payload)}};
  if (delivery.attempts != 0) view["last_attempt_at"] = rfc3339(delivery.last_attempt_at);
  if (delivery.is_pending()) view["next_attempt_at"] = rfc3339(delivery.next_attempt_at);
  if (delivery.response_status != 0) view["response_status"] = delivery.response_status;
  if (!delivery.error.empty()) view["error"] = delivery.error;
  return view;
}

control::Webhook path_webhook(Call& call) {
  const std::string project = to_string(call.project().id);
  const Result<control::Webhook> found = control::load_webhook(call.cluster, call.path["webhook"]);
  if (found ? found->project != project : found.error().code == ErrorCode::kNotFound)
    reject_request(kObjectNotFound, "webhook not found");
  return or_throw(found);
}

// Calls `change` under the cluster lock, and commits the documents that it returns.
void commit_webhook_change(Call& call, const std::function<std::vector<state::Document>()>& change) {
  or_throw(call.cluster.update(TenantId(), [&](state::ClusterConfig&) {
    for (state::Document& each : change()) call.cluster.stage(std::move(each));
    return Status();
  }));
}

json list_webhooks(Call& call) {
  return {{"webhooks", views_of(or_throw(control::list_webhooks(call.cluster, call.project().id)), webhook_view)},
          {"event_types", control::kEventTypes}};
}

json create_webhook(Call& call) {
  control::Webhook webhook{.id = state::readable_id("wh", hex(random_id_bytes())),
                           .project = to_string(call.project().id)};
  read_webhook_fields(call, webhook);
  webhook.created_at = webhook.updated_at;
  const std::string secret = control::new_webhook_secret();
  commit_webhook_change(call, [&] {
    if (or_throw(control::list_webhooks(call.cluster, call.project().id)).size() >= control::kWebhooksPerProject)
      reject_request(kNotAllowed,
                     fmt::format("the project has reached its limit of {} webhooks", control::kWebhooksPerProject),
                     "Delete one first.");
    webhook.sealed_secret = or_throw(control::seal_webhook_secret(call.cluster, webhook, secret));
    return std::vector{control::webhook_document(webhook)};
  });
  call.audit_details["webhook"] = webhook.id;
  return {{"webhook", webhook_view(webhook)}, {"secret", secret}};
}

json get_webhook(Call& call) { return {{"webhook", webhook_view(path_webhook(call))}}; }

json update_webhook(Call& call) {
  commit_webhook_change(call, [&] {
    control::Webhook webhook = path_webhook(call);
    read_webhook_fields(call, webhook);
    return std::vector{control::webhook_document(webhook)};
  });
  return get_webhook(call);
}

json delete_webhook(Call& call) {
  const json response = get_webhook(call);
  commit_webhook_change(call, [&] { return or_throw(control::webhook_removal(call.cluster, path_webhook(call).id)); });
  return response;
}

json rotate_webhook_secret(Call& call) {
  const std::string secret = control::new_webhook_secret();
  const bool keeps_previous = !call.body["revoke_previous"].flag();
  commit_webhook_change(call, [&] {
    control::Webhook webhook = path_webhook(call);
    webhook.updated_at = state::unix_millis();
    webhook.sealed_previous_secret = keeps_previous ? webhook.sealed_secret : "";
    webhook.previous_secret_until = keeps_previous ? webhook.updated_at + kPreviousSecretMs : 0;
    webhook.sealed_secret = or_throw(control::seal_webhook_secret(call.cluster, webhook, secret));
    return std::vector{control::webhook_document(webhook)};
  });
  return {{"webhook", webhook_view(path_webhook(call))}, {"secret", secret}};
}

json send_test_event(Call& call) {
  control::Delivery delivery;
  commit_webhook_change(call, [&] {
    const control::Webhook webhook = path_webhook(call);
    if (!webhook.is_enabled) reject_request(kNotAllowed, "the webhook is disabled", "Enable it first.");
    delivery = control::make_delivery(webhook, "webhook.test", {{"webhook_id", webhook.id}}, state::unix_millis());
    return control::enqueue_delivery(call.cluster, delivery);
  });
  return {{"delivery", delivery_view(delivery)}};
}

json list_deliveries(Call& call) {
  const std::string id = path_webhook(call).id;
  const int64_t limit = call.query["limit"].integer(1, 1000, 100);
  // A delivery that finishes between the two reads appears in both, and its later version replaces the earlier one.
  std::map<std::pair<state::UnixMillis, std::string>, control::Delivery, std::greater<>> newest_first;
  for (const char* kind : {control::kPendingDeliveryKind, control::kFinishedDeliveryKind}) {
    for (const control::Delivery& each :
         or_throw(control::select_documents<control::Delivery>(call.cluster, {.kind = kind, .label = id})))
      newest_first[{each.created_at, each.id}] = each;
  }
  return {{"deliveries", views_of(newest_first | std::views::values | std::views::take(limit), delivery_view)}};
}

}  // namespace

Routes webhook_routes() {
  using enum Permission;
  return {
      {"GET", "P/webhooks", kAllProjects, list_webhooks},
      {"POST", "P/webhooks", kAllProjects, create_webhook, nullptr, 201},
      {"GET", "P/webhooks/:webhook", kAllProjects, get_webhook},
      {"PATCH", "P/webhooks/:webhook", kAllProjects, update_webhook},
      {"DELETE", "P/webhooks/:webhook", kAllProjects, delete_webhook},
      {"POST", "P/webhooks/:webhook/rotate_secret", kAllProjects, rotate_webhook_secret},
      {"POST", "P/webhooks/:webhook/test", kAllProjects, send_test_event, nullptr, 202},
      {"GET", "P/webhooks/:webhook/deliveries", kAllProjects, list_deliveries},
  };
}

}  // namespace helium::api
