// Keyring: a cluster's folder keys/ (0700), as the control plane uses it. Nobody else signs.
//
//   keyring        KeyringState; replaced in one step
//   last_start     the last start number that was given out
//   holders/NAME   Credentials of one process. It keeps the file open, so that is written in place; and anew before each launch
//
// An object holds the folder's lock: keep it for a moment only. Killed between any two writes, every holder's token is one that
// all holders take; the next change brings all of them up to date. Errors: of files. Not thread safe.

#pragma once

#include <filesystem>
#include <functional>

#include "auth/credentials.h"
#include "io/fd.h"

namespace helium::auth {

inline constexpr const char* kControlHolder = "control";

class Keyring {
 public:
  // In place of whatever is there. `admin_password`: printable ASCII.
  static Result<Keyring> create(const std::filesystem::path& folder, const std::string& admin_password);
  static Result<Keyring> open(const std::filesystem::path& folder);
  static std::filesystem::path holder_file(const std::filesystem::path& folder, const std::string& holder) {
    return folder / "holders" / holder;
  }

  const KeyringState& state() const { return state_; }

  // Writes its credentials; returns their file.
  Result<std::filesystem::path> issue(const std::string& holder, const Claims& claims) const;
  // Above all earlier ones of this cluster, and above `seen`: storage may know more than a folder that was put back.
  Result<uint64_t> next_start(uint64_t seen) const;

  Status set_safekeepers(std::set<std::string> addresses);
  // Returns the token, which is not kept. `name`: one word. Errors: kExists.
  Result<std::string> add_replica(const std::string& name, const TenantTimelineId& timeline);
  // Errors: kNotFound.
  Status remove_replica(const std::string& name);

  // A rotation: all holders come to take a new key too, then all get tokens of it; and, a while later, they take no other.
  Status begin_rotation();
  Status end_rotation();

  std::function<void()> after_write = [] {};  // for tests

 private:
  Keyring(std::filesystem::path folder, Fd lock) : folder_(std::move(folder)), lock_(std::move(lock)) {}
  static Result<Keyring> lock(const std::filesystem::path& folder);
  Status store() const;
  Status tell_holders() const;

  std::filesystem::path folder_;
  Fd lock_;
  KeyringState state_;
};

}  // namespace helium::auth
