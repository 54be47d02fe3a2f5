#include "common/auth/identity.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/auth/credentials.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/durable_file.h"
#include "common/auth/inherited_credentials.h"

namespace helium::auth {
namespace {

// One version of the credentials file, with a cache of the tokens that were verified against it.
class CredentialsSnapshot {
 public:
  CredentialsSnapshot(std::string file_text, Credentials decoded, uid_t file_owner)
      : text(std::move(file_text)), credentials(std::move(decoded)), owner(file_owner) {}

  std::optional<Claims> verify(std::string_view token) {
    constexpr size_t kCacheEntriesMax = 20'000;
    // Looking up the digest instead of the token keeps the lookup time from leaking the token.
    std::string digest = token_digest(token);
    MutexLock lock(mutex_);
    if (verified_digests_.contains(digest)) return unverified_claims(token);
    lock.unlock();
    const std::optional<Claims> claims = check_token(credentials.trust, token);
    lock.lock();
    if (verified_digests_.size() >= kCacheEntriesMax) verified_digests_.clear();
    if (claims) verified_digests_.insert(std::move(digest));
    return claims;
  }

  bool has_node(NodeId node) const { return node == 0 || credentials.trust.nodes.contains(node); }

  NodeTls node_tls() {
    const MutexLock lock(mutex_);
    if (!node_tls_) node_tls_ = make_node_tls(credentials.node_key);
    return node_tls_;
  }

  const std::string text;
  const Credentials credentials;
  const uid_t owner;
  const NodeId own_node = unverified_claims(credentials.token)->node;

 private:
  Mutex mutex_;
  std::set<std::string> verified_digests_ GUARDED_BY(mutex_){token_digest(credentials.token)};
  NodeTls node_tls_ GUARDED_BY(mutex_);
};

class CredentialsFile {
 public:
  Status adopt(Fd file) {
    const MutexLock lock(mutex_);
    if (file)
      HELIUM_TRY(read(file));
    else
      snapshot_.reset();
    file_ = std::move(file);
    return {};
  }
  // Rereads the file and returns its current content, or null if authentication is off.
  std::shared_ptr<CredentialsSnapshot> current() {
    const MutexLock lock(mutex_);
    if (file_) std::ignore = read(file_);
    return snapshot_;
  }

 private:
  Status read(const Fd& file) REQUIRES(mutex_) {
    struct stat status{};
    if (::fstat(file.get(), &status) != 0) return fail_errno("could not stat the file", errno);
    std::string text(static_cast<size_t>(status.st_size), '\0');
    HELIUM_TRY(pread_exact(file, std::as_writable_bytes(std::span(text)), 0));
    if (snapshot_ && snapshot_->text == text) return {};
    HELIUM_ASSIGN(Credentials credentials, decode_credentials(text));
    snapshot_ = std::make_shared<CredentialsSnapshot>(std::move(text), std::move(credentials), status.st_uid);
    return {};
  }

  Mutex mutex_;
  Fd file_ GUARDED_BY(mutex_);
  std::shared_ptr<CredentialsSnapshot> snapshot_ GUARDED_BY(mutex_);
};

// The object is never destroyed, because threads may still use it after main() returns.
CredentialsFile& credentials_file() {
  static auto* const file = new CredentialsFile;
  return *file;
}

class TokenWatcher {
 public:
  // `token` is empty if only the node is watched.
  void add(const TokenWatch* watch, std::string token, NodeId node, std::function<void()> on_revoked) {
    const MutexLock lock(mutex_);
    watched_[watch] = {std::move(token), node, std::move(on_revoked), nullptr};
    if (is_running_) return;
    Result<std::thread> thread = start_thread([this] { run(); });
    is_running_ = thread.has_value();
    if (is_running_)
      thread->detach();
    else
      watched_[watch].on_revoked();
  }
  void remove(const TokenWatch* watch) {
    const MutexLock lock(mutex_);
    watched_.erase(watch);
  }

 private:
  struct Watched {
    std::string token;
    NodeId node = 0;
    std::function<void()> on_revoked;
    std::shared_ptr<CredentialsSnapshot> verified_with;
  };
  void run() {
    while (true) {
      std::this_thread::sleep_for(std::chrono::milliseconds(500));
      const MutexLock lock(mutex_);
      const std::shared_ptr<CredentialsSnapshot> snapshot = credentials_file().current();
      for (auto& [watch, each] : watched_) {
        if (!snapshot || std::exchange(each.verified_with, snapshot) == snapshot) continue;
        if (!snapshot->has_node(each.node) || (!each.token.empty() && !snapshot->verify(each.token))) each.on_revoked();
      }
    }
  }

  Mutex mutex_;
  std::map<const TokenWatch*, Watched> watched_ GUARDED_BY(mutex_);
  bool is_running_ GUARDED_BY(mutex_) = false;
};

TokenWatcher& token_watcher() {
  static auto* const all = new TokenWatcher;
  return *all;
}

}  // namespace

Status adopt_credentials(Fd file) { return credentials_file().adopt(std::move(file)); }

Status load_credentials(const std::filesystem::path& path) {
  if (path.empty()) return credentials_file().adopt({});
  HELIUM_ASSIGN(Fd file, open_file(path, O_RDONLY | O_CLOEXEC));
  Status adopted = credentials_file().adopt(std::move(file));
  if (!adopted) return fail(std::move(adopted).error().context(fmt::format("read '{}'", path.string())));
  if (rlimit cores{}; ::getrlimit(RLIMIT_CORE, &cores) == 0) {  // A core dump would contain secrets.
    cores.rlim_cur = 0;
    ::setrlimit(RLIMIT_CORE, &cores);
  }
  return {};
}

bool is_enabled() { return credentials_file().current() != nullptr; }

std::optional<Claims> own_claims() { return unverified_claims(own_client_token().token); }

std::string own_admin_verifier() {
  const auto snapshot = credentials_file().current();
  return snapshot ? snapshot->credentials.admin_verifier : "";
}

ClientToken own_client_token() {
  const auto snapshot = credentials_file().current();
  return snapshot ? ClientToken{snapshot->credentials.token, snapshot->owner} : ClientToken{};
}

ClientToken own_operator_token() {
  const auto snapshot = credentials_file().current();
  if (!snapshot) return {};
  return {.token = snapshot->credentials.operator_token, .server_uid = snapshot->owner, .allows_storage_user = false};
}

bool has_nodes() {
  const auto snapshot = credentials_file().current();
  return snapshot && !snapshot->credentials.trust.nodes.empty();
}

std::optional<NodeId> node_at(const std::string& host, const PublicKey& key) {
  const auto snapshot = credentials_file().current();
  if (!snapshot) return std::nullopt;
  for (const auto& [id, node] : snapshot->credentials.trust.nodes) {
    if (node.host == host && std::ranges::count(node.keys, key) > 0) return id;
  }
  return std::nullopt;
}

std::string safekeeper_host(uint64_t id, const std::string& recorded) {
  const auto snapshot = credentials_file().current();
  if (!snapshot || !snapshot->credentials.trust.safekeeper_hosts.contains(id)) return recorded;
  return snapshot->credentials.trust.safekeeper_hosts.at(id);
}

NodeTls own_node_tls() {
  const auto snapshot = credentials_file().current();
  return snapshot ? snapshot->node_tls() : make_node_tls(std::nullopt);
}

Status Caller::authorize(Action action, const std::optional<TenantTimelineId>& timeline) const {
  if (!claims || permits(*claims, action, timeline)) return {};
  const bool is_other_timeline = permits(*claims, action, claims->timeline);
  return fail(ErrorCode::kUnavailable,
              is_other_timeline
                  ? "permission denied: the token is for another timeline"
                  : fmt::format("permission denied: a {} token does not allow this request", role_name(claims->role)));
}

Result<Caller> authenticate(std::string_view token, const Peer& peer) {
  const auto snapshot = credentials_file().current();
  if (!snapshot) return Caller{std::nullopt, ""};
  if (const std::optional<Claims> claims = snapshot->verify(token)) {
    if (is_valid_from(snapshot->credentials.trust, *claims, peer, snapshot->own_node))
      return Caller{claims, std::string(token)};
    return fail(ErrorCode::kUnavailable,
                "authentication failed: the token belongs to another node, or to one that is not in the cluster",
                "Run 'helium node list' to see the nodes of this cluster.");
  }
  return fail(ErrorCode::kUnavailable,
              token.empty() ? "authentication failed: a token is required"
                            : "authentication failed: the token is not valid for this cluster",
              "See 'helium auth --help'.");
}

bool is_safekeeper_address(const std::string& address) {
  const auto snapshot = credentials_file().current();
  return !snapshot || snapshot->credentials.trust.safekeepers.contains(address);
}

TokenWatch::TokenWatch(const Caller& caller, std::function<void()> on_revoked) {
  if (caller.claims) token_watcher().add(this, caller.token, caller.claims->node, std::move(on_revoked));
}
TokenWatch::TokenWatch(NodeId node, std::function<void()> on_revoked) {
  token_watcher().add(this, "", node, std::move(on_revoked));
}
TokenWatch::~TokenWatch() { token_watcher().remove(this); }

}  // namespace helium::auth
