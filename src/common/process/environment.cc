#include "common/process/environment.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <map>

#include "common/base/failpoint.h"

namespace helium::process {
namespace {

constexpr const char* kFixedPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
constexpr const char* kPassedNamesVariable = "HELIUM_PASS_VARIABLES";

// These say where the system's locales and trusted certificates are.
constexpr std::string_view kVariablesOfAllPrograms[] = {"LOCPATH", "SSL_CERT_DIR", "SSL_CERT_FILE"};

// These tune the agent, so they also enter its sandbox.
constexpr const char* kTuningVariables[] = {"HELIUM_COLD", "HELIUM_HANG_TIMEOUT_SECONDS", "HELIUM_LOG",
                                            "HELIUM_STATE_SECONDS"};

constexpr std::string_view kVariablesOfHelium[] = {"HELIUM_PG_USER",     "HELIUM_POSTGRES_DIR", "TMPDIR",
                                                   kPassedNamesVariable, "LD_LIBRARY_PATH",     "ASAN_OPTIONS",
                                                   "TSAN_OPTIONS",       "UBSAN_OPTIONS"};

bool is_passed_to_all(std::string_view name) {
  const char* const passed = std::getenv(kPassedNamesVariable);
  return std::ranges::count(kVariablesOfAllPrograms, name) > 0 ||
         (passed != nullptr && ("," + std::string(passed) + ",").contains("," + std::string(name) + ","));
}

// Returns PATH, the variables of this process whose names `is_inherited` accepts, and `own`. Of two entries with the
// same name, the later one in that order remains.
std::vector<std::string> build_environment(const std::function<bool(std::string_view)>& is_inherited,
                                           const std::vector<std::string>& own) {
  const auto name_of_entry = [](std::string_view entry) { return entry.substr(0, entry.find('=')); };
  std::map<std::string_view, std::string_view> by_name{{"PATH", kFixedPath}};
  for (char** entry = environ; *entry != nullptr; ++entry) {
    if (is_inherited(name_of_entry(*entry))) by_name[name_of_entry(*entry)] = *entry;
  }
  for (const std::string& entry : own) by_name[name_of_entry(entry)] = entry;
  std::vector<std::string> entries;
  for (const auto& [name, entry] : by_name) entries.emplace_back(entry);
  return entries;
}

}  // namespace

// There is no HOME, because it may be root's. libpq would fail to look for certificates there, and so refuse every TLS
// connection of dblink or a subscription.
std::vector<std::string> postgres_environment(const std::vector<std::string>& own) {
  std::vector<std::string> entries{"LC_ALL=C.UTF-8"};
  entries.insert(entries.end(), own.begin(), own.end());
  return build_environment(is_passed_to_all, entries);
}

std::vector<std::string> restricted_environment(std::initializer_list<std::string_view> prefixes) {
  const auto is_inherited = [&](std::string_view name) {
    return is_passed_to_all(name) || std::ranges::count(kVariablesOfHelium, name) > 0 ||
           std::ranges::count(kTuningVariables, name) > 0 ||
           std::ranges::any_of(prefixes, [&](std::string_view prefix) { return name.starts_with(prefix); });
  };
  std::vector<std::string> entries = build_environment(is_inherited, {});
  pass_failpoints(FailpointScope::kDaemons, entries);
  return entries;
}

std::vector<std::string> sandbox_environment() {
  std::vector<std::string> entries;
  for (const char* name : kTuningVariables) {
    if (const char* value = std::getenv(name)) entries.push_back(std::string(name) + "=" + value);
  }
  pass_failpoints(FailpointScope::kSandboxes, entries);
  return entries;
}

}  // namespace helium::process
