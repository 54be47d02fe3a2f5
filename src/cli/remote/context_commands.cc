// Implements `helium context`.
#include <unistd.h>

#include <iostream>

#include "cli/projects/lookup.h"
#include "cli/remote/api_command.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/names.h"

namespace helium::cli {
namespace {

struct ContextOptions {
  std::string name, url, key_file, ca_file, project;
};

Result<std::string> read_api_key(const std::string& file) {
  std::string key;
  if (const char* variable = std::getenv("HELIUM_API_KEY"); file.empty() && variable != nullptr) {
    key = variable;
  } else if (!file.empty() && file != "-") {
    HELIUM_ASSIGN(key, read_text_file(file));
  } else if (!::isatty(STDIN_FILENO)) {
    std::getline(std::cin, key);
  } else if (const char* typed = ::getpass("API key: ")) {
    key = typed;
  }
  key.erase(key.find_last_not_of(" \r\n") + 1);
  if (!key.empty() && std::ranges::all_of(key, [](char c) { return c > ' ' && c <= '~'; })) return key;
  return fail(ErrorCode::kInvalid, "the API key is missing or malformed",
              "Create one on the server with 'helium api-key create NAME', and pass it with --api-key-file or in "
              "HELIUM_API_KEY.");
}

Result<std::string> context_project_id(const Context& context, const std::string& project) {
  HELIUM_ASSIGN(const ApiClient api, ApiClient::for_server(context));
  HELIUM_ASSIGN(const json found, find_project(api, project));
  return field_text(found, "id");
}

// Prints a note if an environment variable overrides the current context.
Status note_overridden_context(const std::string& current) {
  HELIUM_ASSIGN(const std::string selected, selected_context(""));
  if (selected != current)
    print_progress("note: this shell uses context '{}', because HELIUM_CONTEXT or HELIUM_REPO_DIR is set", selected);
  return {};
}

// Sends a request before it stores the context, so that a wrong URL, CA or key is reported at once.
Status add_context(const ContextOptions& options) {
  HELIUM_TRY(state::check_name("context", options.name));
  HELIUM_ASSIGN(Contexts contexts, load_contexts());
  if (options.name == kLocalContext || contexts.contexts.contains(options.name)) {
    return fail(ErrorCode::kExists, fmt::format("context '{}' already exists", options.name),
                "Choose another name, or remove that context first.");
  }
  HELIUM_TRY(parse_server_url(options.url));
  Context context{.url = options.url};
  HELIUM_ASSIGN(context.api_key, read_api_key(options.key_file));
  if (!options.ca_file.empty()) {
    HELIUM_ASSIGN(context.ca, read_text_file(options.ca_file));
    if (context.ca.empty()) return fail(ErrorCode::kInvalid, fmt::format("file '{}' is empty", options.ca_file));
  }
  HELIUM_ASSIGN(const ApiClient api, ApiClient::for_server(context));
  HELIUM_TRY(api.get("/auth"));
  if (!options.project.empty()) {
    HELIUM_ASSIGN(context.project, context_project_id(context, options.project));
  }
  contexts.contexts[contexts.current = options.name] = context;
  HELIUM_TRY(store_contexts(contexts));
  print_line("Added context '{}' for {} and made it the current one.", options.name, options.url);
  return note_overridden_context(options.name);
}

Status use_context(const ContextOptions& options) {
  HELIUM_ASSIGN(Contexts contexts, load_contexts());
  if (options.name != kLocalContext) {
    HELIUM_TRY(find_context(contexts, options.name));
  } else if (!options.project.empty()) {
    return fail(ErrorCode::kInvalid, "the context 'local' uses the cluster's default project",
                "Change it with 'helium tenant set-default', or set HELIUM_PROJECT.");
  }
  if (!options.project.empty()) {
    Context& context = contexts.contexts[options.name];
    HELIUM_ASSIGN(context.project, context_project_id(context, options.project));
  }
  contexts.current = options.name;
  HELIUM_TRY(store_contexts(contexts));
  print_line("The current context is '{}'.", options.name);
  return note_overridden_context(options.name);
}

Status remove_context(const std::string& name) {
  if (name == kLocalContext) return fail(ErrorCode::kInvalid, "the context 'local' cannot be removed");
  HELIUM_ASSIGN(Contexts contexts, load_contexts());
  HELIUM_TRY(find_context(contexts, name));
  contexts.contexts.erase(name);
  if (contexts.current == name) contexts.current = kLocalContext;
  HELIUM_TRY(store_contexts(contexts));
  print_line("Removed context '{}'. Its API key stays valid until it is revoked.", name);
  return {};
}

Status list_contexts() {
  HELIUM_ASSIGN(Contexts contexts, load_contexts());
  HELIUM_ASSIGN(const std::string selected, selected_context(api_options().context));
  contexts.contexts[kLocalContext] = {};
  json list = json::array();
  std::vector<std::vector<std::string>> rows;
  for (const auto& [name, context] : contexts.contexts) {
    list.push_back({{"name", name}, {"url", context.url}, {"project", context.project}, {"current", name == selected}});
    rows.push_back({name, name == selected ? "*" : "", context.url, context.project});
  }
  return print_rows(list, {"NAME", "CURRENT", "URL", "PROJECT"}, rows);
}

}  // namespace

void add_context_commands(CommandLine& line) {
  static ContextOptions options;
  add_context_option(line);
  const Command group = line.group(
      "context", "Manage the remote servers that you work with. The context 'local' is the cluster on this machine.");
  const auto add = [&](const char* name, const char* description, const Action& action) {
    return add_command(group, name, description, action)
        .option("name", options.name, "Name of the context.", kRequired);
  };
  add("add", "Add a remote server, and make it the current context.", [] { return add_context(options); })
      .option("url", options.url, "URL of the server's API, for example https://api.db.example.org:7480.", kRequired)
      .nonempty("--api-key-file", options.key_file,
                "File that contains the API key. Default: the key is read from HELIUM_API_KEY, or else from standard "
                "input.")
      .nonempty("--ca-file", options.ca_file,
                "CA certificate to trust, such as the output of 'helium ca' on the server. Default: the system's CAs.")
      .nonempty("--project", options.project, "Project to use by default in this context.");
  add_command(group, "list", "List the contexts.", list_contexts).json_flag(api_options().as_json);
  add("use", "Make a context the current one.", [] {
    return use_context(options);
  }).nonempty("--project", options.project, "Project to use by default in this context.");
  add("remove", "Remove a context.", [] { return remove_context(options.name); });
}

}  // namespace helium::cli
