#include "common/auth/identity.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "common/auth/credentials.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/durable_file.h"
#include "common/io/peer_owner.h"

namespace helium::auth {
namespace {

// One version of the credentials file, with a cache of the tokens that were verified against it.
class Knowledge {
 public:
  Knowledge(std::string file_text, Credentials decoded, uid_t file_owner)
      : text(std::move(file_text)), credentials(std::move(decoded)), owner(file_owner) {}

  std::optional<Claims> judge(std::string_view token) {
    constexpr size_t kRememberedMax = 20'000;
    // Looking up the digest instead of the token keeps the lookup time from leaking the token.
    std::string digest = token_digest(token);
    MutexLock lock(mutex_);
    if (good_.contains(digest)) return unverified_claims(token);
    lock.unlock();
    const std::optional<Claims> claims = judge_token(credentials.trust, token);
    lock.lock();
    if (good_.size() >= kRememberedMax) good_.clear();
    if (claims) good_.insert(std::move(digest));
    return claims;
  }

  const std::string text;
  const Credentials credentials;
  const uid_t owner;

 private:
  Mutex mutex_;
  std::set<std::string> good_ GUARDED_BY(mutex_){token_digest(credentials.token)};
};

class OwnFile {
 public:
  Status adopt(Fd file) {
    const MutexLock lock(mutex_);
    if (file) HELIUM_TRY(read(file));
    else known_.reset();
    file_ = std::move(file);
    return {};
  }
  // Rereads the file and returns its current content, or null if authentication is off.
  std::shared_ptr<Knowledge> now() {
    const MutexLock lock(mutex_);
    if (file_) std::ignore = read(file_);
    return known_;
  }

 private:
  Status read(const Fd& file) REQUIRES(mutex_) {
    struct stat status {};
    if (::fstat(file.get(), &status) != 0) return fail_errno("could not stat the file", errno);
    std::string text(static_cast<size_t>(status.st_size), '\0');
    HELIUM_TRY(pread_exact(file, std::as_writable_bytes(std::span(text)), 0));
    if (known_ && known_->text == text) return {};
    HELIUM_ASSIGN(Credentials credentials, decode_credentials(text));
    known_ = std::make_shared<Knowledge>(std::move(text), std::move(credentials), status.st_uid);
    return {};
  }

  Mutex mutex_;
  Fd file_ GUARDED_BY(mutex_);
  std::shared_ptr<Knowledge> known_ GUARDED_BY(mutex_);
};

// The object is never destroyed, because threads may still use it after main() returns.
OwnFile& own_file() {
  static auto* const file = new OwnFile;
  return *file;
}

class Watches {
 public:
  void add(const TokenWatch* watch, std::string token, std::function<void()> end) {
    const MutexLock lock(mutex_);
    watched_[watch] = {std::move(token), std::move(end), nullptr};
    if (runs_) return;
    Result<std::thread> thread = start_thread([this] { run(); });
    runs_ = thread.has_value();
    if (runs_) thread->detach();
    else watched_[watch].end();
  }
  void remove(const TokenWatch* watch) {
    const MutexLock lock(mutex_);
    watched_.erase(watch);
  }

 private:
  struct Watched {
    std::string token;
    std::function<void()> end;
    std::shared_ptr<Knowledge> judged_by;
  };
  void run() {
    while (true) {
      std::this_thread::sleep_for(std::chrono::milliseconds(500));
      const MutexLock lock(mutex_);
      const std::shared_ptr<Knowledge> known = own_file().now();
      for (auto& [watch, each] : watched_) {
        if (known && std::exchange(each.judged_by, known) != known && !known->judge(each.token)) each.end();
      }
    }
  }

  Mutex mutex_;
  std::map<const TokenWatch*, Watched> watched_ GUARDED_BY(mutex_);
  bool runs_ GUARDED_BY(mutex_) = false;
};

Watches& watches() {
  static auto* const all = new Watches;
  return *all;
}

}  // namespace

Status adopt_credentials(const std::filesystem::path& path) {
  if (path.empty()) return own_file().adopt({});
  HELIUM_ASSIGN(Fd file, open_file(path, O_RDONLY | O_CLOEXEC));
  Status adopted = own_file().adopt(std::move(file));
  if (!adopted) return fail(std::move(adopted).error().context(fmt::format("read '{}'", path.string())));
  if (rlimit cores{}; ::getrlimit(RLIMIT_CORE, &cores) == 0) {  // A core dump would contain secrets.
    cores.rlim_cur = 0;
    ::setrlimit(RLIMIT_CORE, &cores);
  }
  return {};
}

bool is_on() { return own_file().now() != nullptr; }

std::optional<Claims> own_claims() { return unverified_claims(own_pass().token); }

std::string own_admin_verifier() {
  const auto known = own_file().now();
  return known ? known->credentials.admin_verifier : "";
}

Pass own_pass() {
  const auto known = own_file().now();
  return known ? Pass{known->credentials.token, known->owner} : Pass{};
}

Status check_server(int socket, const Pass& pass, Timeout timeout) {
  if (!pass.server) return {};
  HELIUM_ASSIGN(const uid_t owner, peer_owner(socket, timeout));
  if (owner == *pass.server || owner == 0) return {};
  return fail(ErrorCode::kUnavailable,
              fmt::format("the port belongs to a process of another user (uid {}), so no token was sent", owner));
}

Result<Fd> connect_to_daemon(const HostPort& address, const Pass& pass, Timeout timeout) {
  // This limits only the TCP handshake in the kernel. A busy daemon may take longer to accept the connection.
  constexpr Timeout kHandshakePatience{5000};
  HELIUM_ASSIGN(Fd socket, tcp_connect(address, std::min(timeout, kHandshakePatience)));
  Status checked = check_server(socket.get(), pass, timeout);
  if (!checked) return fail(std::move(checked).error().context("could not connect to " + helium::to_string(address)));
  return socket;
}

Status Caller::may(Action action, const std::optional<TenantTimelineId>& timeline) const {
  if (!claims || permits(*claims, action, timeline)) return {};
  const bool is_elsewhere = permits(*claims, action, claims->timeline);
  return fail(ErrorCode::kUnavailable, is_elsewhere
                                           ? "permission denied: the token is for another timeline"
                                           : fmt::format("permission denied: a {} token does not allow this request", role_name(claims->role)));
}

Result<Caller> authenticate(std::string_view token) {
  const auto known = own_file().now();
  if (!known) return Caller{std::nullopt, ""};
  if (const std::optional<Claims> claims = known->judge(token)) return Caller{claims, std::string(token)};
  return fail(ErrorCode::kUnavailable,
              token.empty() ? "authentication failed: a token is required"
                            : "authentication failed: the token is not valid for this cluster",
              "See 'helium auth --help'.");
}

bool is_safekeeper_address(const std::string& address) {
  const auto known = own_file().now();
  return !known || known->credentials.trust.safekeepers.contains(address);
}

TokenWatch::TokenWatch(const Caller& caller, std::function<void()> end) {
  if (caller.claims) watches().add(this, caller.token, std::move(end));
}
TokenWatch::~TokenWatch() { watches().remove(this); }

}  // namespace helium::auth
