#include "control/features/people/sessions.h"

#include "common/state/error_codes.h"
#include "control/features/people/records.h"
#include "control/features/people/sso.h"
#include "control/store/documents.h"

namespace helium::people {

namespace {

constexpr size_t kSessionsPerUser = 100;  // A further session ends the oldest. The same applies to links.

std::string session_id(const SessionSecrets& secrets) { return digest_of(secrets.cookie + " " + secrets.token); }

Status store_session(const state::Cluster& cluster, const char* kind, const Session& session) {
  HELIUM_TRY(cluster.state().remove_below(kind, "expires_at", state::unix_millis()));
  HELIUM_ASSIGN(std::vector<Session> sessions, load_all<Session>(cluster, kind));
  std::vector<state::Document> changes{{kind, session.id, "", json_text(session)}};
  std::erase_if(sessions, [&](const Session& other) { return other.user != session.user; });
  if (sessions.size() >= kSessionsPerUser)
    changes.push_back({kind, std::ranges::min(sessions, {}, &Session::expires_at).id});
  return cluster.state().put(changes);
}

}  // namespace

Result<SessionSecrets> start_session(const state::Cluster& cluster, const User& user, SignInMethod method,
                                     Session& session) {
  const SessionSecrets secrets{random_secret(), random_secret()};
  const state::UnixMillis now = state::unix_millis();
  session = {session_id(secrets), user.id, now + (user.is_sso() ? 12 * kHourMs : 7 * kDayMs),
             method == SignInMethod::kLink ? now + kHourMs : 0, method == SignInMethod::kSso};
  HELIUM_TRY(update_user(cluster, user.id, [&](User& stored) -> Status {
    if (method != SignInMethod::kSso) HELIUM_TRY(check_local_sign_in(cluster, user.id));
    // A password change ends all sessions, so it must also end a sign-in that checked the old password just before.
    if (stored.password_hash != user.password_hash)
      return fail(kUnauthenticated, "the password has just been changed", "Sign in again.");
    stored.signed_in_at = now;
    return store_session(cluster, kSessionKind, session);
  }));
  return secrets;
}

Result<Session> find_session(const state::Cluster& cluster, const SessionSecrets& secrets) {
  return load_session(cluster, session_id(secrets));
}

Result<Session> load_session(const state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(Session session, control::load_document<Session>(cluster, kSessionKind, id));
  if (state::unix_millis() >= session.expires_at)
    return fail(kUnauthenticated, "the session has ended", "Sign in again.");
  return session;
}

Status end_session(const state::Cluster& cluster, const std::string& id) {
  return cluster.state().put({{kSessionKind, id}});
}

Result<std::string> create_sign_in_link(const state::Cluster& cluster, const std::string& user) {
  HELIUM_TRY(check_local_sign_in(cluster, user));
  const std::string secret = random_secret();
  HELIUM_TRY(store_session(cluster, kLinkKind, {digest_of(secret), user, state::unix_millis() + kHourMs}));
  return secret;
}

Result<User> redeem_sign_in_link(const state::Cluster& cluster, const std::string& secret) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_ASSIGN(const Session link, control::load_document<Session>(cluster, kLinkKind, digest_of(secret)));
  if (state::unix_millis() >= link.expires_at)
    return fail(kUnauthenticated, "this sign-in link was already used or has expired",
                "The server's operator can print a new one with: helium console");
  HELIUM_TRY(cluster.state().put({{kLinkKind, link.id}}));
  return load_user(cluster, link.user);
}

std::string console_url(const state::ClusterConfig& config) {
  const state::ProxyConfig& proxy = config.proxy;
  if (proxy.domain == "localhost" || proxy.domain.ends_with(".localhost")) {
    // The proxy serves the console at a public address only if that is on loopback, as a container's port can be.
    const Result<HostPort> published = parse_host_port(proxy.public_address);
    const bool is_local = published && (published->host == "127.0.0.1" || published->host == "localhost");
    return fmt::format("http://localhost:{}", is_local ? published->port : proxy.listen.port);
  }
  // Browsers omit port 443 from the origin, and the redirect URI of single sign-on must equal that exactly.
  const uint16_t port = proxy.https_port != 0 ? proxy.https_port : proxy.listen.port;
  return fmt::format("https://console.{}{}", proxy.domain, port == 443 ? "" : fmt::format(":{}", port));
}

}  // namespace helium::people
