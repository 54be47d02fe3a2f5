// Implements `helium completion`. The shell scripts contain no command names. They call this program for the
// candidates, so they work with every release and with the names in every cluster.

#include <sstream>

#include "cli/offline/commands/commands.h"
#include "cli/projects/project_commands.h"
#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "control/clients/timelines.h"
#include "control/store/endpoint_records.h"

namespace helium::cli {
namespace {

const std::map<std::string, std::string> kCompletionScripts = {
    {"bash", R"sh(_helium() {
  local word
  COMPREPLY=()
  while IFS= read -r word; do
    [[ $word == "$2"* ]] && COMPREPLY+=("$(printf %q "$word")")
  done < <("$1" completion bash --after "${COMP_WORDS[*]:0:COMP_CWORD}" 2>/dev/null)
  return 0
}
complete -o default -F _helium helium)sh"},
    {"zsh", R"sh(#compdef helium
_helium() {
  compadd -- ${(f)"$(${words[1]} completion zsh --after "${words[1,CURRENT-1]}" 2>/dev/null)"} || _files
}
if [[ $funcstack[1] == _helium ]]; then _helium; else compdef _helium helium; fi)sh"},
    {"fish", R"sh(function __helium_words
  helium completion fish --after (commandline -opc | string join ' ') 2>/dev/null | string match '*'
  or __fish_complete_path (commandline -ct)
end
complete -c helium -f -a '(__helium_words)')sh"},
};

enum class NameKind { kTenants, kBranches, kEndpoints };

void print_name_completions(NameKind kind) {
  Result<state::Cluster> cluster = state::Cluster::open();
  if (!cluster) return;
  if (kind == NameKind::kEndpoints) {
    const Result<std::vector<state::Endpoint>> endpoints = control::load_endpoints(*cluster);
    if (!endpoints) return;
    for (const state::Endpoint& endpoint : *endpoints) print_line("{}", endpoint.name);
  } else if (kind == NameKind::kTenants) {
    for (const state::TenantConfig& tenant : cluster->config.tenants) print_line("{}", to_string(tenant.id));
  } else if (const auto tenant = clients::find_tenant(cluster->config, "")) {
    for (const state::TimelineConfig& timeline : (*tenant)->timelines) {
      if ((*tenant)->find_branch(timeline.branch_name) == &timeline) print_line("{}", timeline.branch_name);
    }
  }
}

// Prints the completion candidates. `typed` is the command line before the word that is being completed.
void print_completions(const CLI::App& app, const std::string& typed) {
  const CLI::App* command = &app;
  std::string group, last;
  std::istringstream words(typed);
  std::vector<std::string> all_words;
  for (std::string word; words >> word; last = word) {
    all_words.push_back(word);
    const auto has_name = [&](const CLI::App* each) { return each->get_name() == word; };
    auto named = command->get_subcommands(has_name);
    if (named.empty() && command == &app) named = std::as_const(*app.get_subcommand("admin")).get_subcommands(has_name);
    if (named.empty()) continue;
    if (command == &app) group = word;
    command = named.front();
  }
  const bool has_api_names = complete_api_names(*command, all_words);
  if (has_api_names && last.starts_with('-') && last != "--json") return;
  if (last.ends_with("-branch-name")) return print_name_completions(NameKind::kBranches);
  if (last == "--tenant-id" || last == "--project") return print_name_completions(NameKind::kTenants);
  if (const CLI::Option* option = command->get_option_no_throw(last);
      last.starts_with('-') && option && option->get_expected_min() > 0)
    return;
  for (const CLI::App* each : command->get_subcommands([](const CLI::App*) { return true; }))
    print_line("{}", each->get_name());
  bool takes_name = group == "psql";
  for (const CLI::Option* option :
       command->get_options([](const CLI::Option* each) { return !each->get_group().empty(); })) {
    takes_name |= option->get_positional() && command->get_name() != "create";
    for (const std::string& name : option->get_lnames()) print_line("--{}", name);
  }
  if (!takes_name) return;
  if (group == "endpoint" || group == "logs" || group == "verify") print_name_completions(NameKind::kEndpoints);
  if (group == "timeline" || group == "psql" || group == "connection-string")
    print_name_completions(NameKind::kBranches);
  if (group == "tenant") print_name_completions(NameKind::kTenants);
}

}  // namespace

void add_completion_command(CommandLine& line) {
  static std::string shell, typed;
  const auto print = [&line] {
    if (typed.empty())
      print_line("{}", kCompletionScripts.at(shell));
    else
      print_completions(line.app, typed);
    return Status();
  };
  add_command(line, "completion",
              "Print a shell completion script. For example, run 'source <(helium completion bash)'.", print)
      .option("shell", shell, "Shell to print the script for.", kRequired)
      .check(CLI::IsMember({"bash", "zsh", "fish"}))
      .option("--after", typed, "", kHidden);
}

}  // namespace helium::cli
