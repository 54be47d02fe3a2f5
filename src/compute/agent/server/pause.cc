#include "compute/agent/server/pause.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <thread>

#include "common/io/durable_file.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/proxy_link.h"
#include "compute/agent/saved_state/saved_settings.h"

namespace helium::agent {
namespace {

constexpr const char* kPausedPostgresSocket = "postgres.paused";
constexpr std::chrono::seconds kTermCheckTimeout{3}, kSessionExitTimeout{3};

std::string in_socket_dir(std::string_view name) { return fmt::format("{}/{}", wire::kSocketDir, name); }

Status rename_socket(std::string_view from, std::string_view to) {
  if (::rename(in_socket_dir(from).c_str(), in_socket_dir(to).c_str()) == 0) return {};
  return fail_errno("rename a socket", errno);
}

std::string read_system_settings() { return read_text_file(kSavedSettingsFile).value_or(""); }

Status end_other_sessions(PgConnection& connection) {
  constexpr const char* kTerminate = R"(
    SELECT pg_terminate_backend(pid) FROM pg_stat_get_activity(NULL)
    WHERE pid <> pg_backend_pid() AND backend_type IN ('client backend', 'walsender'))";
  const auto deadline = std::chrono::steady_clock::now() + kSessionExitTimeout;
  while (std::chrono::steady_clock::now() < deadline) {
    HELIUM_ASSIGN(const PgConnection::Rows remaining, connection.query(kTerminate));
    if (remaining.empty()) return {};
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return fail(ErrorCode::kTimeout, "timed out waiting for the idle sessions to end");
}

}  // namespace

Pause::Pause(Compute& compute, std::string spec_digest)
    : compute_(compute), spec_digest_(std::move(spec_digest)), system_settings_(read_system_settings()) {}

std::string Pause::postgres_socket() const { return wire::postgres_socket(compute_.spec().pg_address.port); }

bool Pause::is_possible() const {
  // Only a start collects the feedback of standbys, and applies all settings.
  return !spec_digest_.empty() && compute_.peers().standby_apis().empty() && read_system_settings() == system_settings_;
}

Status Pause::prepare(AgentSession& session) {
  restarts_ = compute_.state().restarts;
  return session.run([this](PgConnection& connection) -> Status {
    HELIUM_TRY(rename_socket(postgres_socket(), kPausedPostgresSocket));
    HELIUM_TRY(end_other_sessions(connection));
    // This sends asynchronous commits to the safekeepers, where new branches and the next primary find them.
    HELIUM_TRY(connection.query("CHECKPOINT"));
    return end_other_sessions(connection);  // A client without a proxy may have been logging in.
  });
}

Status Pause::begin() {
  const MutexLock lock(mutex_);
  HELIUM_TRY(rename_socket(wire::kAgentSocket, wire::kPausedAgentSocket));
  is_paused_ = true;
  return {};
}

void Pause::abandon() {
  const MutexLock lock(mutex_);
  for (const char* name : {wire::kPausedAgentSocket, kPausedPostgresSocket}) ::unlink(in_socket_dir(name).c_str());
}

Status Pause::resume(const std::string& spec_digest) {
  const MutexLock lock(mutex_);
  if (!is_paused_) return {};
  if (spec_digest != spec_digest_) return fail(ErrorCode::kExists, "its settings or its storage have changed");
  const std::shared_ptr<ComputeRun> run = compute_.current_run();
  const Compute::State state = compute_.state();
  if (state.status != ComputeStatus::kRunning || state.restarts != restarts_ || !run || run->primary() == nullptr)
    return fail(ErrorCode::kExists, "PostgreSQL has stopped");
  Status opened = run->primary()->proposer()->confirm_term(kTermCheckTimeout);
  if (!opened && opened.error().code == ErrorCode::kTimeout) return opened;
  if (opened) opened = rename_socket(kPausedPostgresSocket, postgres_socket());
  if (opened) {
    ::unlink(wire::kRolesCopy);
    ::unlink(wire::kCatalogCopy);
    is_paused_ = false;
    opened = rename_socket(wire::kPausedAgentSocket, wire::kAgentSocket);
  }
  return opened ? opened : fail(ErrorCode::kExists, opened.error().message);
}

}  // namespace helium::agent
