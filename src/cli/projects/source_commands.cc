// Implements `helium source`.
#include <fmt/format.h>
#include <iostream>
#include <thread>
#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/io/durable_file.h"

namespace helium::cli {
namespace {

struct SourceArguments {
  std::string url, mode, ca_file, max_rate, project_name, org_id, max_inherited_role;
  std::vector<std::string> risks;
  bool copies = false, is_forced = false, only_rehearses = false;
};
SourceArguments source_arguments;

Result<json> source_options() {
  SourceArguments& given = source_arguments;
  json options = json::object();
  if (given.url == "-") std::getline(std::cin, given.url);
  if (!given.url.empty()) options["url"] = given.url;
  if (!given.mode.empty()) options["mode"] = given.mode;
  if (!given.risks.empty()) options["accepted_risks"] = given.risks;
  if (!given.ca_file.empty()) {
    HELIUM_ASSIGN(options["ca_certificate"], read_text_file(given.ca_file));
  }
  if (!given.max_rate.empty()) {
    HELIUM_ASSIGN(options["copy_bytes_per_second"], parse_size(given.max_rate));
  }
  return options;
}

// The notes on a cutover appear only `for_cutover`.
std::string describe_source_problems(const json& object, bool for_cutover = false) {
  std::string text;
  for (const json& each : object.value("problems", json::array())) {
    const std::string id = field_text(each, "id"), level = field_text(each, "level");
    if (for_cutover ? id == "wal_compression" : id.starts_with("cutover_")) continue;
    const bool is_accepted = level == "risk" && std::ranges::count(source_arguments.risks, id) > 0;
    text += fmt::format("\n{}{}: {}", is_accepted ? "accepted " : "", level, field_text(each, "message"));
    if (!field_text(each, "fix").empty()) text += "\n    " + field_text(each, "fix");
    if (level == "risk" && !is_accepted) text += "\n    To follow it as it is, pass --accept " + id;
  }
  // The source controls these texts.
  std::ranges::replace_if(text, [](unsigned char each) { return each < ' ' && each != '\n'; }, '?');
  return text;
}

// Prints the result of a check, and returns the body of its request.
Result<json> print_source_check(const ApiClient& api, bool is_result) {
  json request{{"project", json::object()}};
  if (!source_arguments.max_inherited_role.empty())
    request["project"]["settings"]["max_inherited_role"] = source_arguments.max_inherited_role;
  if (!source_arguments.org_id.empty()) request["project"]["org_id"] = source_arguments.org_id;
  HELIUM_ASSIGN(request["source"], source_options());
  HELIUM_ASSIGN(const json response, api.request("POST", "/sources/check", request));
  const json& check = response.at("check");
  const std::string text =
      fmt::format("{} is a {} with PostgreSQL {} and {}. Mode: {}.{}", field_text(check, "address"),
                  check.at("is_standby") ? "standby" : "primary", field_text(check, "pg_version"),
                  format_size(check.at("size_bytes")), field_text(check, "mode"), describe_source_problems(check));
  if (is_result)
    HELIUM_TRY(print_result(check, text + (check.at("can_follow") ? "\nHelium can follow it." : "")));
  else
    print_progress("{}", text);
  if (check.at("can_follow")) return request;
  return fail(ErrorCode::kInvalid, "the source cannot be followed yet",
              "Fix each blocker and risk, and run the command again.");
}

Status check_source(const ApiClient& api) {
  HELIUM_TRY(print_source_check(api, true));
  return {};
}

Status add_source(const ApiClient& api) {
  const std::string& name = source_arguments.project_name;
  if (find_project(api, name))
    return fail(
        ErrorCode::kExists, fmt::format("project '{}' already exists", name),
        fmt::format("If an earlier 'helium source add' has created it, run 'helium source status --project {}'. "
                    "Otherwise choose another name, because a source needs a new project.",
                    name));
  HELIUM_ASSIGN(json request, print_source_check(api, false));
  request["project"]["name"] = name;
  HELIUM_ASSIGN(json response, api.change("POST", "/sources", request));
  HELIUM_ASSIGN(const json current, api.get("/projects/" + field_text(response.at("project"), "id") + "/source"));
  response.update(current);
  return print_result(
      response,
      fmt::format("Branch 'main' of project '{0}' follows the source. Next: helium branch create dev --project {0}",
                  name));
}

Status show_source(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response, project.api.get(project.path + "/source"));
  const json& source = response.at("source");
  const auto size = [&](const char* field) { return format_size(source.at(field)); };
  const bool is_streaming = source.at("state") == "following" && source.contains("lag_seconds");
  HELIUM_TRY(print_fields(
      source,
      {{"Source", field_text(source, "address")},
       {"Mode", field_text(source, "mode")},
       {"State", field_text(source, "state")},
       {"Copied", source.at("state") == "copying" ? size("copied_bytes") + " of " + size("copy_bytes") : ""},
       {"Data as of", field_time(source, "complete_until")},
       {"Lag", is_streaming ? fmt::format("{:.1f} s, {}", source.value("lag_seconds", 0.0), size("lag_bytes")) : ""},
       {"Slot", field_text(source, "slot")},
       {"WAL held by the slot", is_streaming ? size("retained_bytes") : ""},
       {"Error", field_text(source, "error")}}));
  if (const std::string problems = describe_source_problems(source); !api_options().as_json && !problems.empty())
    print_line("{}", problems);
  return {};
}

Status pause_source(const ProjectClient& project) {
  HELIUM_ASSIGN(const json response,
                project.api.change("PATCH", project.path + "/source", {{"source", {{"paused", true}}}}));
  return print_result(response.at("source"),
                      "Paused. The slot now holds WAL on the source, up to max_slot_wal_keep_size.");
}

Status resume_source(const ProjectClient& project) {
  HELIUM_ASSIGN(json options, source_options());
  options.update({{"paused", false}, {"copy", source_arguments.copies}});
  HELIUM_ASSIGN(const json response, project.api.change("PATCH", project.path + "/source", {{"source", options}}));
  return print_result(response.at("source"), "Resumed. 'helium source status' shows the progress.");
}

Status remove_source(const ApiClient& api) {
  const Result<ProjectClient> project = open_project(api, source_arguments.project_name);
  if (!project && !(source_arguments.is_forced && parse_tenant_id(source_arguments.project_name)))
    return fail(project.error());
  HELIUM_ASSIGN(const json response, api.request("DELETE", project ? fmt::format("{}/source?force={}", project->path,
                                                                                 source_arguments.is_forced)
                                                                   : "/sources/" + source_arguments.project_name));
  if (response.at("slot_dropped"))
    return print_result(response, "Removed the source, and dropped its slot. The branches keep their data.");
  return print_result(response,
                      fmt::format("Removed the source. Its slot may still exist{}. This drops it there:\n    {}",
                                  response.at("keeps_trying") ? ", and Helium keeps trying to drop it" : "",
                                  field_text(response, "sql")));
}

Status wait_for_source_shutdown(const ProjectClient& project) {
  print_progress(
      "Now turn off automatic failover, and stop the source's primary cleanly, as with 'pg_ctl stop -m fast'.\nWaiting for its shutdown. Ctrl-C cancels the cutover ...");
  int lost_polls = 0;
  for (std::string reported;; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    HELIUM_ASSIGN(const json response, project.api.get(project.path + "/source"));
    const json& source = response.at("source");
    if (source.at("is_shut_down") || (source.at("state") != "following" && source.at("state") != "connecting"))
      return {};
    // The proof of a shutdown follows the end of the stream by a moment.
    lost_polls = source.at("state") == "following" ? 0 : lost_polls + 1;
    if (const std::string error = lost_polls > 15 ? field_text(source, "error") : "";
        std::exchange(reported, error) != error && !error.empty())
      print_progress(
          "Helium has lost the source without seeing a clean shutdown ({}). Start and stop it again, or use --force.",
          error);
  }
}

// Returns the source once all its tables have been compared.
Result<json> wait_for_source_verification(const ProjectClient& project, json source) {
  if (source.at("is_verifying")) print_progress("Comparing all tables with the source ...");
  for (std::string reported; source.at("is_verifying"); std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    HELIUM_ASSIGN(const json response, project.api.get(project.path + "/source"));
    source = response.at("source");
    if (source.at("state") == "paused")
      return fail(ErrorCode::kInvalid, "the source is paused", "Run 'helium source resume'.");
    if (const std::string error = field_text(source, "error");
        std::exchange(reported, error) != error && !error.empty())
      print_progress("Trying again after an error: {}", error);
  }
  return source;
}

// In the logical mode, the request is refused until the user has stopped all writers.
Result<json> request_cutover(const ProjectClient& project, const std::string& path) {
  for (std::string reported;; std::this_thread::sleep_for(std::chrono::milliseconds(500))) {
    const Result<json> response = project.api.change("POST", path, {{"force", source_arguments.is_forced}});
    if (response || !response.error().message.contains("the source can still change")) return response;
    if (const std::string text = response.error().full_text(); std::exchange(reported, text) != text)
      print_progress("Waiting, because {}\nCtrl-C cancels the cutover ...", text);
  }
}

Status cut_over(const ProjectClient& project) {
  const std::string path = project.path + "/source/cutover";
  if (!source_arguments.is_forced) {
    HELIUM_ASSIGN(json rehearsal, project.api.change("POST", path, {{"rehearsal", true}}));
    HELIUM_ASSIGN(rehearsal["source"], wait_for_source_verification(project, rehearsal.at("source")));
    const std::string notes = describe_source_problems(rehearsal.at("source"), true);
    if (source_arguments.only_rehearses)
      return print_result(
          rehearsal,
          fmt::format(
              "The rehearsal runs on branch '{0}', which expires in a day.\nTry your application with its new password, from 'helium branch connection-string {0}'.{1}",
              field_text(rehearsal.at("branch"), "name"), notes));
    HELIUM_TRY(project.api.change("DELETE", project.path_of(rehearsal.at("branch"))));
    print_progress("The rehearsal has succeeded.{}", notes);
    if (rehearsal.at("source").value("is_standby", false))
      return fail(ErrorCode::kInvalid, "the source is a standby",
                  "Follow its primary first, with 'helium source resume --url URL'.");
    if (rehearsal["source"]["mode"] == "physical") HELIUM_TRY(wait_for_source_shutdown(project));
  }
  HELIUM_ASSIGN(const json response, request_cutover(project, path));
  return print_result(
      response,
      fmt::format(
          "Branch '{}' now accepts writes, at {}. 'helium branch connection-string' prints its URL.\nKeep all clients away from the old server.",
          field_text(response.at("branch"), "name"), field_text(response.at("endpoints").at(0), "host")));
}

}  // namespace

void add_source_commands(CommandLine& line) {
  SourceArguments& arguments = source_arguments;
  const Command group = line.group("source", "Follow a PostgreSQL server outside Helium.");
  const auto with_options = [&](const Command& command) {
    return command
        .nonempty("--ca-file", arguments.ca_file, "PEM file of the authority that has signed the server's certificate.")
        .nonempty("--max-rate", arguments.max_rate,
                  "Bytes per second that a copy may read, such as 50MB. Default: no limit.")
        .option("--accept", arguments.risks, "ID of a risk that you accept. Can be repeated.", kRepeated);
  };
  const auto with_url = [&](const Command& command) {
    return with_options(command)
        .nonempty("url", arguments.url, "postgresql://USER:PASSWORD@HOST/DATABASE, or - to read it from stdin.",
                  kRequired)
        .nonempty("--max-inherited-role", arguments.max_inherited_role, kInheritedRoleHelp)
        .nonempty("--org-id", arguments.org_id, "Organization of the new project.")
        .nonempty("--mode", arguments.mode, "'physical' or 'logical'. Default: physical, if the server allows it.");
  };
  with_url(add_command(group, "check", "Show what a server needs before Helium can follow it. Changes nothing.",
                       check_source));
  with_url(add_command(group, "add", "Create a project whose branch 'main' follows a server.", add_source))
      .nonempty("--project", arguments.project_name, "Name of the new project.", kRequired);
  add_command(group, "status", "Show the lag and the problems of a project's source.", show_source);
  add_command(group, "pause", "Stop following for a while. The slot holds WAL meanwhile.", pause_source);
  with_options(add_command(group, "resume", "Check the source again, and go on following it.", resume_source))
      .nonempty("--url", arguments.url, "New URL of the source, or - to read it from stdin.")
      .flag("--copy", arguments.copies, "Begin with a new copy. The present data stays as a backup branch.");
  add_command(group, "cutover", "Make the followed branch the writable database, in place of the source.", cut_over)
      .flag("--rehearse", arguments.only_rehearses, "Only start a child branch, and list what a cutover changes.")
      .flag("--force", arguments.is_forced, "Cut over from a source that is lost. Its last commits may be missing.")
      .excludes("--rehearse");
  add_command(group, "remove", "Stop following for good, and drop the slot. The branches stay.", remove_source)
      .nonempty("--project", arguments.project_name, "Name or ID of the project.")
      .flag("--force", arguments.is_forced, "Give up on the slot if the server cannot be reached.");
}

}  // namespace helium::cli
