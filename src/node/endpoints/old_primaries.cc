#include "node/endpoints/old_primaries.h"

#include <fcntl.h>
#include <unistd.h>

#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/io/process_tree.h"
#include "node/endpoints/agents.h"

namespace helium::node {
namespace {

std::filesystem::path primary_lock_file(const state::ClusterDir& cluster, const TimelineId& timeline) {
  return cluster.dir() / "primary_locks" / to_string(timeline);
}

}  // namespace

bool simulates_separate_machines() { return failpoint_is_set(Failpoint::kSeparateMachines); }

void add_primary_lock(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                      std::vector<std::string>& argv) {
  if (!endpoint.is_primary() || simulates_separate_machines()) return;
  const std::filesystem::path file = primary_lock_file(cluster, endpoint.timeline);
  std::error_code ignored;
  std::filesystem::create_directory(file.parent_path(), ignored);
  // If the lock file cannot be created, for example on a full disk, start without it. kill_postgres_of() still kills a
  // replaced primary, only slightly later.
  if (const Result<Fd> created = open_file(file, O_CREAT | O_RDONLY, 0600); !created)
    return print_progress("warning: endpoint {} starts without a primary lock: {}", endpoint.name,
                          created.error().full_text());
  argv.insert(argv.end(), {"--primary-lock", file.string()});
}

void remove_unused_primary_lock(const state::ClusterDir& cluster, const state::Endpoint& destroyed) {
  if (!is_primary_lock_held(cluster, destroyed.timeline))
    ::unlink(primary_lock_file(cluster, destroyed.timeline).c_str());
}

bool is_primary_lock_held(const state::ClusterDir& cluster, const TimelineId& timeline) {
  const Result<Fd> file = open_file(primary_lock_file(cluster, timeline), O_RDONLY);
  struct flock any_term{.l_type = F_WRLCK};
  return file && ::fcntl(file->get(), F_GETLK, &any_term) == 0 && any_term.l_type != F_UNLCK;
}

void kill_postgres_of(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  if (!state::is_local(cluster.config, endpoint)) return;
  const std::optional<pid_t> agent = find_local_agent(cluster, endpoint);
  if (agent && !simulates_separate_machines() && !kill_descendants(*agent, std::chrono::seconds(10)))
    print_progress("warning: could not kill all PostgreSQL processes of endpoint {}", endpoint.name);
}

}  // namespace helium::node
