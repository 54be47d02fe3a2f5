#include "compute/transfer/source_config.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>

#include "common/pg/files/system_settings.h"

namespace helium::transfer {
namespace {

// Returns each rule up to its first option, because an option may contain a password.
std::vector<std::string> access_rules(const std::string& text) {
  std::vector<std::string> rules;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line.substr(0, line.find('#')));
    std::string rule;
    for (std::string word; words >> word && !word.contains('=');) rule += (rule.empty() ? "" : " ") + word;
    if (!rule.empty()) rules.push_back("'" + rule + "'");
  }
  return rules;
}

}  // namespace

std::string list_for_note(const std::vector<std::string>& names, size_t max_names) {
  std::string list;
  for (size_t i = 0; i < std::min(names.size(), max_names); ++i) list += (i == 0 ? "" : ", ") + names[i].substr(0, 200);
  std::ranges::replace_if(list, [](unsigned char c) { return c < ' ' || c == 0x7f; }, '?');
  return names.size() > max_names ? fmt::format("{} and {} more", list, names.size() - max_names) : list;
}

std::vector<std::string> notes_on_config(const SourceConfig& config) {
  constexpr const char* kNotInDataDirectory = "The file is not in the source's data directory, so check it yourself";
  std::vector<std::string> notes;
  const auto hba = config.files.find("pg_hba.conf");
  const std::string rules =
      hba == config.files.end() ? kNotInDataDirectory : "Its rules were: " + list_for_note(access_rules(hba->second));
  notes.push_back("pg_hba.conf is not imported: every role with a SCRAM password can log in to every database, "
                  "from any address that the project's allowed_ips permit. " +
                  rules);

  std::map<std::string, std::string> settings;
  for (const char* name : {"postgresql.conf", "postgresql.auto.conf"}) {
    if (!config.files.contains(name)) continue;
    for (const pg::SystemSetting& each : pg::parse_system_settings(config.files.at(name)))
      settings[each.name] = each.value;
  }
  std::vector<std::string> names, libraries;
  for (const auto& [name, value] : settings) {
    names.push_back(name);
    if (name.ends_with("_preload_libraries") && !value.empty())
      libraries.push_back(fmt::format("{} = '{}'", name, value));
  }
  if (!config.files.contains("postgresql.conf"))
    notes.push_back(fmt::format("postgresql.conf is not imported. {}, especially for shared_preload_libraries",
                                kNotInDataDirectory));
  if (!names.empty()) notes.push_back("These settings are not imported: " + list_for_note(names));
  if (!libraries.empty())
    notes.push_back("Libraries are not preloaded unless the endpoint is created with -c: " + list_for_note(libraries));

  notes.push_back("Replication slots are not imported, so standbys and subscribers of the source must be set up again" +
                  (config.slots.empty() ? "" : ": " + list_for_note({config.slots.begin(), config.slots.end()})));
  return notes;
}

}  // namespace helium::transfer
