// Completes the names of contexts, projects, branches, roles, databases and settings for the shell.
#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "control/admin/find_setting.h"

namespace helium::cli {
namespace {

std::string typed_value(const std::vector<std::string>& words, const std::string& option) {
  const auto found = std::ranges::find(words, option);
  return words.end() - found >= 2 ? found[1] : "";
}

// Returns the kind of name that comes next, such as "branch". That is the name of an option or of a positional
// argument.
std::string expected_name_kind(const CLI::App& command, const std::vector<std::string>& words) {
  const std::string& last = words.back();
  const std::string group = command.get_parent() == nullptr ? "" : command.get_parent()->get_name();
  if (last == "--context" || (group == "context" && (last == "use" || last == "remove"))) return "context";
  if (group == "config" && last == command.get_name()) return "setting";
  if (command.get_option_no_throw("--context") == nullptr) return "";
  if (const CLI::Option* option = last.starts_with('-') ? command.get_option_no_throw(last) : nullptr;
      option != nullptr && option->get_expected_min() > 0)
    return last == "--from" || last == "--into" ? "branch" : last == "--owner" ? "role" : option->get_lnames().front();
  const auto positionals = command.get_options([](const CLI::Option* each) { return each->get_positional(); });
  return positionals.empty() ? "" : positionals.front()->get_name(true);
}

Result<json> fetch_named_objects(const std::string& kind, const std::vector<std::string>& words, Listing listing) {
  HELIUM_ASSIGN(const std::string context, selected_context(typed_value(words, "--context")));
  HELIUM_ASSIGN(const ApiClient api, ApiClient::for_context(context));
  api.if_stopped = IfStopped::kFail;
  if (kind == "project") return fetch_projects(api, listing);
  HELIUM_ASSIGN(const ProjectClient project, open_project(api, typed_value(words, "--project")));
  if (kind == "snapshot") return project.snapshots();
  if (kind == "branch") return project.branches(listing);
  HELIUM_ASSIGN(const json branch, project.find_branch(typed_value(words, "--branch")));
  return project.list_in(branch, kind + "s");
}

}  // namespace

bool complete_api_names(const CLI::App& command, const std::vector<std::string>& words) {
  const std::string kind = words.empty() ? "" : expected_name_kind(command, words);
  if (kind == "setting") {
    for (const state::Setting& setting : state::all_settings()) print_line("{}", setting.name);
  } else if (kind == "context") {
    const Contexts contexts = load_contexts().value_or(Contexts());
    print_line("{}", kLocalContext);
    for (const auto& [name, context] : contexts.contexts) print_line("{}", name);
  } else if (kind == "project" || kind == "branch" || kind == "snapshot" || kind == "role" || kind == "database") {
    const bool is_deleted = command.get_name() == "recover" && kind == command.get_parent()->get_name();
    try {
      const auto objects = fetch_named_objects(kind, words, is_deleted ? Listing::kDeleted : Listing::kExisting);
      for (const json& each : objects.value_or(nullptr)) print_line("{}", field_text(each, "name"));
    } catch (const json::exception&) {
      return true;
    }
  } else {
    return false;
  }
  return true;
}

}  // namespace helium::cli
