// Files in the cluster directory whose content is part of the state: config.json, the keys and the proxy's CA.
//
// control.db holds a document for each of them, and a missing file is written again from it. A file that differs from
// what was last written there has been edited or replaced. It is then imported, unless it is damaged.
//
// Paths are relative to the cluster directory. The functions block. Each thread needs its own StateFiles. Errors: those
// of file I/O and of StateStore.
#pragma once

#include <functional>
#include <limits>
#include <string>

#include "common/state/error_codes.h"
#include "control/store/state_store.h"

namespace helium::state {

inline constexpr const char* kFileKind = "file";
inline constexpr const char* kConfigFile = "config.json";
inline constexpr const char* kKeyringFile = "keys/keyring";
inline constexpr const char* kLastStartFile = "keys/last_start";
inline constexpr const char* kPasswordKeyFile = "keys/passwords.key";

enum class IfMissing { kWrite, kSkip };

class StateFiles {
 public:
  StateFiles(std::filesystem::path dir, StateStore& store) : dir_(std::move(dir)), store_(store) {}

  // Returns the file's content, after making the file and its document equal. If that fails, for example on a full
  // disk, the content is returned anyway. So is the content of a damaged file, which the caller must report. Returns
  // kNotFound if neither exists.
  Result<std::string> load(const std::string& path, IfMissing if_missing = IfMissing::kWrite);
  // If load() has refused an edit of config.json, it has returned the stored content, and this returns the reason.
  const Status& config_edit() const { return config_edit_; }
  // Commits the content and then writes the file. After a crash between the two, load() writes it. If `commit` is set,
  // it must commit the document that it is given.
  Status store(const std::string& path, const std::string& content, const std::function<Status(Document)>& commit = {});

  // Makes kNodeConfigFile equal to the stored configuration.
  Status publish_config();

 private:
  Status write_file(const std::string& path, const std::string& content);

  const std::filesystem::path dir_;
  StateStore& store_;
  Status config_edit_;
};

// Returns the document of a file that already has this content.
Document file_document(const std::string& path, std::string_view content);

// Returns the content in a file's document, without looking at the file. Errors: kNotFound and kCorrupt.
Result<std::string> stored_content(StateStore& store, const std::string& path);

inline constexpr const char* kCaKeyFile = "proxy/ca.key";

inline constexpr const char* kCaCertificateFile = "proxy/ca.crt";

}  // namespace helium::state
