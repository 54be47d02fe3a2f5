#include "common/auth/keyring.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <thread>

#include "common/auth/node_identity.h"
#include "common/auth/random.h"
#include "common/auth/scram.h"
#include "common/io/durable_file.h"
#include <atomic>

namespace helium::auth {
namespace {

namespace fs = std::filesystem;

SecretKey new_key() { return {load<decltype(SecretKey::bytes)>(random_bytes(sizeof(SecretKey::bytes)).data())}; }

// Overwrites the file in place. If the file already exists, this also works on a full disk.
Result<Fd> write_in_place(const fs::path& path, const std::string& text) {
  HELIUM_ASSIGN(Fd file, open_file(path, O_CREAT | O_WRONLY, 0600));
  Status written = pwrite_all(file, as_bytes(text), 0);
  if (written && ::ftruncate(file.get(), static_cast<off_t>(text.size())) != 0)
    written = fail_errno("could not truncate the file", errno);
  if (!written) return fail(std::move(written).error().context(fmt::format("write '{}'", path.string())));
  return file;
}

Status restrict_permissions(const fs::path& path, mode_t mode) {
  if (::chmod(path.c_str(), mode) != 0)
    return fail_errno(fmt::format("could not set the permissions of '{}'", path.string()), errno);
  return {};
}

}  // namespace

Result<Keyring> Keyring::lock(const fs::path& dir) {
  HELIUM_ASSIGN(Fd lock, open_file(dir, O_RDONLY | O_DIRECTORY));
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return fail_errno(fmt::format("could not lock '{}'", dir.string()), errno);
    if (std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for the lock on '{}'", dir.string()),
                  "Another helium command holds the lock. Wait for it to finish, or stop it.");
    // All threads together poll once a millisecond. More would take the processor from the holder.
    static std::atomic<int> waiters = 0;
    std::this_thread::sleep_for(std::chrono::milliseconds(++waiters));
    --waiters;
  }
  return Keyring(dir, std::move(lock));
}

Result<Keyring> Keyring::create(const fs::path& dir, const std::string& admin_password) {
  for (const fs::path& each : {dir, dir / "holders"}) {
    HELIUM_TRY(make_dirs(each));
    HELIUM_TRY(restrict_permissions(each, 0700));
  }
  HELIUM_ASSIGN(Keyring keyring, lock(dir));
  const SecretKey key = new_key();
  keyring.state_ = {{.keys = {key.public_key()}}, key, admin_password, make_verifier(admin_password)};
  HELIUM_TRY(keyring.reissue_all_credentials());
  HELIUM_TRY(keyring.store());
  return keyring;
}

Result<Keyring> Keyring::open(const fs::path& dir) {
  HELIUM_ASSIGN(Keyring keyring, lock(dir));
  HELIUM_ASSIGN(const std::string text, read_text_file(dir / "keyring"));
  Result<KeyringState> state = decode_keyring(text);
  if (!state) return fail(std::move(state).error().context(fmt::format("read '{}/keyring'", dir.string())));
  keyring.state_ = std::move(*state);
  return keyring;
}

Status Keyring::store() const {
  const std::string text = encode_keyring(state_);
  HELIUM_TRY(write_keyring ? write_keyring(text) : write_durable(dir_ / "keyring", as_bytes(text)));
  after_write();
  return restrict_permissions(dir_ / "keyring", 0600);
}

Status write_credentials(const fs::path& dir, const std::string& process_name, const Credentials& credentials,
                         Durability durability) {
  const fs::path path = Keyring::credentials_path(dir, process_name);
  HELIUM_ASSIGN(const Fd file, write_in_place(path, encode_credentials(credentials)));
  if (durability == Durability::kSynced) fdatasync_or_die(file, "credentials");
  return {};
}

Credentials Keyring::credentials_for(Claims claims) const {
  if (state_.trust.nodes.empty()) claims.node = 0;  // Only TLS between nodes can bind a token to one.
  Credentials credentials{state_.trust, sign_token(state_.signer, claims), ""};
  if (claims.role == Role::kCompute) credentials.admin_verifier = state_.admin_verifier;
  if (claims.role == Role::kControl)
    credentials.operator_token = sign_token(state_.signer, {.role = Role::kOperator, .node = claims.node});
  if (claims.role != Role::kSafekeeper) credentials.trust.replicas.clear();
  return credentials;
}

Result<fs::path> Keyring::issue(const std::string& process_name, const Claims& claims) const {
  std::optional<NodeIdentity> node;
  if (!state_.trust.nodes.empty()) {
    HELIUM_ASSIGN(node, read_node_identity(dir_));
  }
  Claims local_claims = claims;
  local_claims.node = node ? node->id : 0;
  Credentials credentials = credentials_for(local_claims);
  if (node && !claims.is_endpoint()) credentials.node_key = node->key;
  // Only the control plane's credentials must be synced. Those of other processes are rewritten each time the process
  // is started.
  HELIUM_TRY(write_credentials(dir_, process_name, credentials,
                               claims.role == Role::kControl ? Durability::kSynced : Durability::kNotSynced));
  after_write();
  return credentials_path(dir_, process_name);
}

Status Keyring::reissue_all_credentials() const {
  std::error_code error;
  for (fs::directory_iterator it(dir_ / "holders", error), end; !error && it != end; it.increment(error)) {
    const std::string process_name = it->path().filename();
    const Result<std::string> text = read_text_file(it->path());
    if (!text && text.error().code != ErrorCode::kNotFound) return fail(text.error());
    // Skip a credentials file that cannot be decoded. Such damage is left by a power failure, so the process that used
    // the file is no longer running.
    const Result<Credentials> present = decode_credentials(text.value_or(""));
    if (present && process_name != kControlCredentialsName)
      HELIUM_TRY(issue(process_name, *unverified_claims(present->token)));
  }
  if (error) return fail_errno(fmt::format("could not list directory '{}/holders'", dir_.string()), error.value());
  HELIUM_TRY(issue(kControlCredentialsName, {.role = Role::kControl}));
  return {};
}

Result<uint64_t> Keyring::next_start_number(const fs::path& dir, uint64_t highest_known) {
  HELIUM_TRY(make_dirs(dir));
  HELIUM_ASSIGN(const Keyring locked, lock(dir));
  const Result<std::string> text = read_text_file(dir / "last_start");
  if (!text && text.error().code != ErrorCode::kNotFound) return fail(text.error());
  uint64_t last = 0;
  if (text) std::from_chars(text->data(), text->data() + text->size(), last);
  const uint64_t next = std::max(last, highest_known) + 1;
  HELIUM_ASSIGN(const Fd file, write_in_place(dir / "last_start", fmt::format("{}\n", next)));
  fdatasync_or_die(file, "last_start");
  return next;
}

// set_safekeepers(), set_nodes(), add_replica() and remove_replica() rewrite the credentials files first and the
// keyring file last. Everything that the keyring records is therefore in effect, and an interrupted change is redone
// when the caller repeats it.

Status Keyring::set_safekeepers(std::set<std::string> addresses) {
  if (state_.trust.safekeepers == addresses) return {};
  state_.trust.safekeepers = std::move(addresses);
  HELIUM_TRY(reissue_all_credentials());
  return store();
}

Status Keyring::set_nodes(std::map<NodeId, TrustedNode> nodes, std::map<uint64_t, std::string> safekeeper_hosts) {
  if (state_.trust.nodes == nodes && state_.trust.safekeeper_hosts == safekeeper_hosts) return {};
  state_.trust.nodes = std::move(nodes);
  state_.trust.safekeeper_hosts = std::move(safekeeper_hosts);
  HELIUM_TRY(reissue_all_credentials());
  return store();
}

Result<std::string> Keyring::add_replica(const std::string& name, const TenantTimelineId& timeline) {
  std::string token = sign_token(state_.signer, {Role::kReplica, random_u64(), timeline});
  if (!state_.trust.replicas.emplace(name, token_digest(token)).second)
    return fail(ErrorCode::kExists, fmt::format("replica '{}' already has a token", name),
                fmt::format("Run 'helium auth revoke {}' to revoke it.", name));
  HELIUM_TRY(reissue_all_credentials());
  HELIUM_TRY(store());
  return token;
}

Status Keyring::remove_replica(const std::string& name) {
  if (state_.trust.replicas.erase(name) == 0)
    return fail(ErrorCode::kNotFound, fmt::format("there is no replica '{}'", name),
                "Run 'helium auth status' to list the replicas.");
  HELIUM_TRY(reissue_all_credentials());
  return store();
}

Result<SecretKey> Keyring::add_signing_key() {
  const SecretKey key = new_key();
  state_.trust.keys.push_back(key.public_key());
  HELIUM_TRY(reissue_all_credentials());
  HELIUM_TRY(store());
  return key;
}

Status Keyring::use_signing_key(const SecretKey& key) {
  if (std::ranges::count(state_.trust.keys, key.public_key()) == 0)
    return fail(ErrorCode::kExists, "the signing keys were changed by another command", "Run the command again.");
  state_.signer = key;
  HELIUM_TRY(store());
  return reissue_all_credentials();
}

Status Keyring::end_rotation() {
  // Make sure that every token is signed with the newest key before the older keys are dropped. Another
  // rotation may have added a key since ours, and been interrupted before it reissued all tokens.
  HELIUM_TRY(reissue_all_credentials());
  state_.trust.keys = {state_.signer.public_key()};
  HELIUM_TRY(reissue_all_credentials());
  return store();
}

}  // namespace helium::auth
