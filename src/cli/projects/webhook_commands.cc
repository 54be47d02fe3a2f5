// Implements `helium webhook`.
#include <fmt/format.h>

#include <thread>

#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "common/base/text/percent_encoding.h"

namespace helium::cli {
namespace {

constexpr std::chrono::seconds kTestEventTimeout{60};

struct WebhookArguments {
  std::string id, url;
  std::optional<std::string> description;
  std::vector<std::string> events;
  bool all_events = false, enables = false, disables = false, revokes_previous = false;
  int limit = 20;
};
WebhookArguments webhook_arguments;

std::string webhook_path(const ProjectClient& project) {
  return project.path + "/webhooks/" + percent_encode(webhook_arguments.id);
}

json webhook_request() {
  const WebhookArguments& given = webhook_arguments;
  json fields = json::object();
  if (!given.url.empty()) fields["url"] = given.url;
  if (given.description) fields["description"] = *given.description;
  if (given.all_events || !given.events.empty()) fields["events"] = given.events;
  if (given.enables || given.disables) fields["enabled"] = given.enables;
  return {{"webhook", fields}};
}

// Only the secret goes to stdout, for use in scripts.
Status print_webhook_secret(const json& response, std::string_view action) {
  if (!api_options().as_json)
    print_progress("{} webhook {}. The signing secret is shown only once:", action,
                   field_text(response.at("webhook"), "id"));
  return print_result(response, field_text(response, "secret"));
}

Status create_webhook(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.request("POST", project.path + "/webhooks", webhook_request()));
  return print_webhook_secret(response, "Created");
}

Status list_webhooks(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.get(project.path + "/webhooks"));
  std::vector<std::vector<std::string>> rows;
  for (const json& each : response.at("webhooks")) {
    const auto events = each.at("events").get<std::vector<std::string>>();
    rows.push_back({field_text(each, "id"), field_text(each, "url"),
                    events.empty() ? "all" : fmt::format("{}", fmt::join(events, ",")),
                    each.at("enabled").get<bool>() ? "yes" : "no", field_text(each, "description")});
  }
  return print_rows(response.at("webhooks"), {"ID", "URL", "EVENTS", "ENABLED", "DESCRIPTION"}, rows);
}

Status set_webhook(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.request("PATCH", webhook_path(project), webhook_request()));
  return print_result(response.at("webhook"), "Changed webhook " + webhook_arguments.id);
}

Status delete_webhook(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.request("DELETE", webhook_path(project)));
  return print_result(response.at("webhook"), "Deleted webhook " + webhook_arguments.id);
}

Status rotate_webhook_secret(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.request("POST", webhook_path(project) + "/rotate_secret",
                                                         {{"revoke_previous", webhook_arguments.revokes_previous}}));
  return print_webhook_secret(response, "Rotated the secret of");
}

Status list_webhook_deliveries(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response,
                project.api.get(fmt::format("{}/deliveries?limit={}", webhook_path(project), webhook_arguments.limit)));
  std::vector<std::vector<std::string>> rows;
  for (const json& each : response.at("deliveries")) {
    rows.push_back({field_time(each, "created_at"), field_text(each, "event_type"), field_text(each, "status"),
                    field_text(each, "attempts"), field_text(each, "error")});
  }
  return print_rows(response.at("deliveries"), {"TIME", "EVENT", "STATUS", "ATTEMPTS", "ERROR"}, rows);
}

// Waits for the first attempt, and fails if that does.
Status test_webhook(const ProjectClient& project) {
  HELIUM_ASSIGN(const json queued, project.api.request("POST", webhook_path(project) + "/test"));
  const auto deadline = std::chrono::steady_clock::now() + kTestEventTimeout;
  for (; std::chrono::steady_clock::now() < deadline; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    HELIUM_ASSIGN(const json response, project.api.get(webhook_path(project) + "/deliveries"));
    for (const json& each : response.at("deliveries")) {
      if (each.at("id") != queued.at("delivery").at("id") || each.at("attempts") == 0) continue;
      if (each.at("status") == "delivered")
        return print_result(
            each, "Delivered a test event. The response had status " + field_text(each, "response_status") + ".");
      return fail(ErrorCode::kUnavailable, "could not deliver the test event: " + field_text(each, "error"),
                  "Helium retries it for 24 hours. 'helium webhook deliveries' shows the attempts.");
    }
  }
  return fail(ErrorCode::kTimeout, "the test event is still queued",
              "Check with 'helium status' that the control plane is running, and see 'helium webhook deliveries'.");
}

Command with_webhook_options(const Command& command) {
  const auto describe = [](const std::string& text) { webhook_arguments.description = text; };
  command.get()->add_option_function<std::string>("--description", describe, "What the webhook is for.");
  return command.option(
      "--event", webhook_arguments.events,
      "Type of the events to send, or a group such as 'branch.*'. Can be repeated. A new webhook without "
      "this option gets all events.",
      kRepeated);
}

}  // namespace

void add_webhook_commands(CommandLine& line) {
  WebhookArguments& arguments = webhook_arguments;
  const Command group = line.group("webhook", "Send a project's events to other systems.");
  const auto add = [&](const char* name, const char* description, Status (*action)(const ProjectClient&)) {
    return add_command(group, name, description, action)
        .nonempty("id", arguments.id, "ID of the webhook, as shown by 'helium webhook list'.", kRequired);
  };
  add_command(group, "list", "List the webhooks of a project.", list_webhooks);
  with_webhook_options(add_command(group, "create", "Create a webhook, and print its signing secret.", create_webhook))
      .nonempty("url", arguments.url, "URL that receives the events.", kRequired);
  with_webhook_options(add("set", "Change a webhook.", set_webhook))
      .flag("--all-events", arguments.all_events, "Send events of all types.")
      .excludes("--event")
      .nonempty("--url", arguments.url, "URL that receives the events.")
      .flag("--enable", arguments.enables, "Send events again.")
      .flag("--disable", arguments.disables, "Stop sending events.")
      .excludes("--enable");
  add("test", "Send a test event, and show whether it arrived.", test_webhook);
  add("deliveries", "List the recent deliveries of a webhook, newest first.", list_webhook_deliveries)
      .option("--limit", arguments.limit, "Number of deliveries to list.", kShowsDefault)
      .check(CLI::Range(1, 1000));
  add("rotate-secret", "Give a webhook a new signing secret, and print it.", rotate_webhook_secret)
      .flag("--revoke-previous", arguments.revokes_previous,
            "Stop signing with the previous secret now, instead of after 24 hours.");
  add("delete", "Delete a webhook, with the events that it has not received yet.", delete_webhook);
}

}  // namespace helium::cli
