// A context names a remote server, with the API key and the CA to use for it. The user's contexts are stored in one
// JSON file with mode 0600 (docs/reference/configuration.md). The types are plain values.
#pragma once

#include <filesystem>
#include <map>
#include <string>

#include "common/base/result.h"
#include "common/io/net.h"

namespace helium::cli {

// The name that stands for the cluster on this machine. It is never stored as a context.
inline constexpr const char* kLocalContext = "local";

struct Context {
  std::string url, api_key;
  std::string ca;       // PEM text. If empty, the system's CAs are trusted.
  std::string project;  // The id of the default project, or empty.
};

struct Contexts {
  int format_version = 1;
  std::string current = kLocalContext;
  std::map<std::string, Context> contexts;
};

// Returns $XDG_CONFIG_HOME/helium/contexts.json, which is in ~/.config by default.
std::filesystem::path contexts_file();
// Returns no contexts if the file does not exist. Errors: kCorrupt, kUnsupportedVersion and file errors.
Result<Contexts> load_contexts();
Status store_contexts(const Contexts& contexts);
// Returns kNotFound, listing the known contexts, if there is none of this name.
Result<Context> find_context(const Contexts& contexts, const std::string& name);

// Returns the name of the context that a command uses. In the order of precedence, that is `option` (the value of
// --context), $HELIUM_CONTEXT, "local" if $HELIUM_REPO_DIR is set, and the current context.
Result<std::string> selected_context(const std::string& option);

struct ServerUrl {
  bool is_tls = true;
  HostPort address;
  std::string base_path;  // Ends with /api/v2.
};
// Parses https://HOST[:PORT][/PATH]. Returns kInvalid for http:// unless the host is this machine, because the API key
// would be sent without encryption.
Result<ServerUrl> parse_server_url(const std::string& url);

}  // namespace helium::cli
