#include "cli/remote/contexts.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>
#include <regex>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"

namespace helium::cli {

HELIUM_FIELDS(Context, url, api_key, ca, project)
HELIUM_FIELDS(Contexts, format_version, current, contexts)

namespace {

std::string environment_text(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? "" : value;
}

}  // namespace

std::filesystem::path contexts_file() {
  const std::string dir = environment_text("XDG_CONFIG_HOME");
  return std::filesystem::path(dir.empty() ? environment_text("HOME") + "/.config" : dir) / "helium" / "contexts.json";
}

Result<Contexts> load_contexts() {
  const std::string file = contexts_file();
  // The directory is inaccessible if 'sudo -u' has left HOME at that of another user. That user's contexts do not
  // apply.
  if (::access(file.c_str(), F_OK) != 0) return Contexts();
  HELIUM_ASSIGN(const std::string text, read_text_file(file));
  Contexts contexts;
  try {
    parse_json(text).get_to(contexts);
  } catch (const nlohmann::json::exception&) {  // Its message is not shown, because it may quote an API key.
    return fail(ErrorCode::kCorrupt, fmt::format("'{}' is not a valid file of contexts", file),
                "Fix the file, or delete it and run 'helium context add' again.");
  }
  if (contexts.format_version > Contexts().format_version)
    return fail(ErrorCode::kUnsupportedVersion, fmt::format("a later release of helium wrote '{}'", file),
                "Upgrade helium.");
  return contexts;
}

Status store_contexts(const Contexts& contexts) {
  // The file gets mode 0600 from the umask that main() sets.
  HELIUM_TRY(make_dirs(contexts_file().parent_path()));
  const std::string text = nlohmann::json(contexts).dump(2, ' ', false, nlohmann::json::error_handler_t::replace);
  return write_durable(contexts_file(), as_bytes(text + "\n"));
}

Result<Context> find_context(const Contexts& contexts, const std::string& name) {
  if (contexts.contexts.contains(name)) return contexts.contexts.at(name);
  std::string known = kLocalContext;
  for (const auto& [each, context] : contexts.contexts) known += ", " + each;
  return fail(ErrorCode::kNotFound, fmt::format("context '{}' not found", name),
              fmt::format("Known contexts: {}.", known));
}

Result<std::string> selected_context(const std::string& option) {
  if (!option.empty()) return option;
  if (std::string name = environment_text("HELIUM_CONTEXT"); !name.empty()) return name;
  if (!environment_text("HELIUM_REPO_DIR").empty()) return kLocalContext;
  HELIUM_ASSIGN(const Contexts contexts, load_contexts());
  return contexts.current;
}

Result<ServerUrl> parse_server_url(const std::string& url) {
  static const std::regex kUrl(R"((https?)://([A-Za-z0-9][A-Za-z0-9.-]*)(?::(\d{1,5}))?((?:/[\w.~-]+)*)/?)");
  static const std::regex kLoopback(R"(127(\.\d+){3}|(.*\.)?localhost)");
  std::smatch parts;
  const bool matches = url.size() < 1000 && std::regex_match(url, parts, kUrl);
  const int port = !matches ? 0 : parts[3].matched ? std::stoi(parts[3]) : parts[1] == "https" ? 443 : 80;
  if (port == 0 || port > UINT16_MAX)
    return fail(ErrorCode::kInvalid, fmt::format("invalid URL '{}'", url),
                "Write it like https://db.example.org:7480.");
  ServerUrl server{parts[1] == "https", {parts[2], static_cast<uint16_t>(port)}, parts[4]};
  if (!server.is_tls && !std::regex_match(server.address.host, kLoopback)) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' would send the API key without encryption", url),
                "Use https:// with the same port.");
  }
  if (!server.base_path.ends_with("/api/v2")) server.base_path += "/api/v2";
  return server;
}

}  // namespace helium::cli
