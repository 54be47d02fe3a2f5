// Keyring is the control plane's interface to the cluster's keys/ directory (mode 0700). Only the keyring signs tokens.
//
//   keyring        The KeyringState. It is replaced atomically.
//   last_start     The most recently issued start number.
//   node           The identity of this machine, if it is a node (node_identity.h).
//   node.next      The identity with the key that will replace it, during a renewal.
//   holders/NAME   The Credentials of one process. The file is written in place, because the process keeps it open.
//                  It is also rewritten before each launch.
//
// A Keyring object holds the directory's lock, so destroy it promptly. If the process is killed between any two writes,
// all processes still accept each other's tokens, and the next change brings all of them up to date. Functions return
// file I/O errors. The class is not thread safe.

#pragma once

#include <filesystem>
#include <functional>

#include "common/auth/credentials.h"
#include "common/io/fd.h"

namespace helium::auth {

inline constexpr const char* kControlCredentialsName = "control";

enum class Durability { kNotSynced, kSynced };
// Overwrites the credentials file of the named process in place. If the file exists, this also works on a full disk.
Status write_credentials(const std::filesystem::path& dir, const std::string& process_name,
                         const Credentials& credentials, Durability durability);

class Keyring {
 public:
  // Creates a new keyring, replacing any existing one. `admin_password` must be printable ASCII.
  static Result<Keyring> create(const std::filesystem::path& dir, const std::string& admin_password);
  // Opens an existing keyring. Waits up to 30 seconds for its lock, and then returns kTimeout.
  static Result<Keyring> open(const std::filesystem::path& dir);
  static std::filesystem::path credentials_path(const std::filesystem::path& dir, const std::string& process_name) {
    return dir / "holders" / process_name;
  }

  const KeyringState& state() const { return state_; }

  // Returns the credentials for these claims, without a node's key.
  Credentials credentials_for(Claims claims) const;
  // Writes the credentials file of the named process on this machine, and returns its path. If the cluster has nodes,
  // the token names this one.
  Result<std::filesystem::path> issue(const std::string& process_name, const Claims& claims) const;
  // Issues a start number, which identifies one start of an endpoint and determines the terms that it may use
  // (common/wire/term_range.h). The number is greater than all earlier ones of this cluster and greater than
  // `highest_known`, which is needed because storage may know of later starts than a keys directory that was restored
  // from a backup.
  // It takes the lock of `dir` itself, and needs no keys.
  static Result<uint64_t> next_start_number(const std::filesystem::path& dir, uint64_t highest_known);

  // Stores the safekeepers' addresses (see Trust), and rewrites all credentials files if they have changed.
  Status set_safekeepers(std::set<std::string> addresses);
  // Likewise stores the nodes and the safekeepers' hosts.
  Status set_nodes(std::map<NodeId, TrustedNode> nodes, std::map<uint64_t, std::string> safekeeper_hosts);
  // Registers a replica and returns its token. The token itself is not stored. `name` must be a single word. Returns
  // kExists if the name is taken.
  Result<std::string> add_replica(const std::string& name, const TenantTimelineId& timeline);
  // Revokes a replica's token. Returns kNotFound if there is no such replica.
  Status remove_replica(const std::string& name);

  // These three steps rotate the signing key, and all nodes must apply one before the next begins. The first makes all
  // processes accept a new key, and stores only its public part. The second reissues their tokens with that key. The
  // third makes them accept no other.
  Result<SecretKey> add_signing_key();
  Status use_signing_key(const SecretKey& key);
  Status end_rotation();

  // If set, it is called with the content of the keyring file, and must write that file durably.
  std::function<Status(const std::string&)> write_keyring;
  std::function<void()> after_write = [] {
  };  // A hook for tests, called after writing the keyring or a credentials file.

 private:
  Keyring(std::filesystem::path dir, Fd lock) : dir_(std::move(dir)), lock_(std::move(lock)) {}
  static Result<Keyring> lock(const std::filesystem::path& dir);
  Status store() const;
  Status reissue_all_credentials() const;

  std::filesystem::path dir_;
  Fd lock_;
  KeyringState state_;
};

}  // namespace helium::auth
