// The pageserver daemon. It stores the versions of every page and serves them to computes.

#include <sys/stat.h>

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>

#include <algorithm>
#include <cstdio>
#include <functional>

#include "common/auth/identity.h"
#include "common/base/cluster_identity.h"
#include "common/base/daemon.h"
#include "common/base/failpoint.h"
#include "common/base/heap.h"
#include "common/base/log.h"
#include "common/base/pg_version.h"
#include "common/base/quantity.h"
#include "common/http/server.h"
#include "common/io/durable_file.h"
#include "common/object_store/move/store_config.h"
#include "pageserver/layer/compaction/background.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/compaction/rate_limiter.h"
#include "pageserver/layer/files/version_cache.h"
#include "pageserver/recovery/check_command.h"
#include "pageserver/server/api.h"
#include "pageserver/server/api_shard_routes.h"
#include "pageserver/tenant/imports.h"
#include "pageserver/server/page_service_server.h"
#include "pageserver/tenant/reserving_disk.h"
#include "pageserver/server/scraped_metrics.h"
#include "pageserver/read/verification.h"
#include "common/object_store/marker.h"
#include "common/object_store/open_store.h"
#include "common/object_store/shared_store.h"
#include "common/base/text/program_options.h"
#include "common/base/output.h"
#include "common/object_store/read_only_store.h"
#include "pageserver/layer/compaction/machine_size.h"
#include "pageserver/layer/files/block_cache.h"

using namespace helium;
using namespace helium::pageserver;

namespace {

struct Arguments {
  uint64_t id = 1;
  std::string data_dir;
  std::string listen_pg = "127.0.0.1:64000";
  std::string listen_http = "127.0.0.1:9898";
  std::string broker;
  std::string pg_distrib_dir, pg_records_dir;
  bool check_redo = false;
  uint64_t checkpoint_distance_mb = 64;
  uint64_t checkpoint_timeout_s = 600;
  layer::MachineSize machine = layer::own_machine_size();
  int background_nice = layer::default_background_nice();
  StoreLocation object_store;
  std::string disk_budget, memory_budget, job_budget;
  uint64_t disk_reserve_bytes = 0;
  std::string fsck_tenant;
  CheckArguments check;
  ClusterIdentity cluster;
  uint64_t marker_node = 0;
  std::string credentials;
};

int print_error(const Error& error) {
  std::fprintf(stderr, "pageserver: %s\n", error.full_text().c_str());
  return 1;
}

// Locks the data directory against other pageservers. The lock is held until the descriptor is closed.
Result<Fd> lock_data_dir(const std::filesystem::path& data_dir, const std::string& name) {
  HELIUM_ASSIGN(Fd lock, open_file(data_dir / "lock", O_RDWR | O_CREAT | O_CLOEXEC));
  if (flock(lock.get(), LOCK_EX | LOCK_NB) != 0)
    return fail(ErrorCode::kExists, "another pageserver is using " + name, "Stop it first.");
  return lock;
}

// Returns the name that this pageserver records in the object store as the owner of its tenants. An object store next
// to the data directory belongs to this cluster alone and moves with it, so the name has no directory. Any other
// store may be shared with other clusters, or with a copy of this cluster's directory that has the same cluster id.
std::string owner_name(const Arguments& arguments) {
  using Path = std::filesystem::path;
  if (Path(arguments.object_store.text).parent_path() == Path(arguments.data_dir).parent_path())
    return fmt::format("{}/{}", arguments.cluster.id, arguments.id);
  return fmt::format("{}/{} {}", arguments.cluster.id, arguments.id, encode_dir(arguments.cluster.dir));
}

// Returns the paths that the pageserver needs after it has given up root.
StorageGrants pageserver_grants(Arguments& arguments) {
  StorageGrants grants = grants_for_store(arguments.object_store);
  if (!arguments.cluster.dir.empty()) grants.readable.push_back(staged_imports_dir());
  for (int version = kOldestPgVersion; version <= kNewestPgVersion && !arguments.pg_records_dir.empty(); ++version)
    grants.readable.push_back(std::filesystem::path(arguments.pg_records_dir) / std::to_string(version));
  return grants;
}

Status set_storage_options(const Arguments& arguments, Marker::Options marker, TenantsOptions& options) {
  const layer::MachineSize machine{arguments.machine.cores,
                                   std::max<uint64_t>(arguments.machine.memory_bytes, 256 << 20)};
  options.store.block_cache =
      std::make_shared<layer::BlockCache>(machine.data_cache_bytes(), machine.index_cache_bytes());
  options.store.version_cache = std::make_shared<layer::VersionCache>(machine.version_cache_bytes());
  const auto size_or = [](const std::string& text, uint64_t bytes) { return text.empty() ? bytes : parse_size(text); };
  HELIUM_ASSIGN(options.memory_bytes, size_or(arguments.memory_budget, machine.ingest_bytes()));
  options.timeline.limits = StepLimits::for_budget(options.memory_bytes);
  HELIUM_ASSIGN(const uint64_t job_bytes, size_or(arguments.job_budget, machine.job_bytes_per_second()));
  if (job_bytes > 0) options.store.job_rate_limiter = std::make_shared<layer::RateLimiter>(job_bytes);
  if (arguments.disk_reserve_bytes > 0)
    options.store.disk = reserving_disk(options.store.disk, arguments.disk_reserve_bytes);
  if (!arguments.disk_budget.empty()) {
    HELIUM_ASSIGN(const uint64_t bytes, parse_size(arguments.disk_budget));
    options.store.disk_budget = std::make_shared<layer::DiskBudget>(bytes);
  }
  if (arguments.object_store.text.empty()) return {};
  HELIUM_ASSIGN(options.object_store,
                // Ignore an unreachable store here, because the periodic maintenance logs that error.
                open_store(arguments.object_store, [](const Error&) {}));
  if (arguments.cluster.is_known() && !arguments.cluster.dir.empty()) {
    marker.node = arguments.marker_node;
    options.check_marker =
        std::bind_front(&Marker::shared_check, std::make_shared<Marker>(options.object_store, marker));
  }
  return {};
}

Result<int> run(Arguments arguments) {
  if (arguments.data_dir.empty()) return fail(ErrorCode::kInvalid, "--datadir is required");
  block_stop_signals();
  layer::set_background_nice(arguments.background_nice);
  HELIUM_ASSIGN(const HostPort listen_pg, parse_host_port(arguments.listen_pg));
  HELIUM_ASSIGN(const HostPort listen_http, parse_host_port(arguments.listen_http));
  TenantsOptions options;
  options.address = to_string(listen_http);
  if (!arguments.object_store.text.empty()) options.owner = owner_name(arguments);
  arguments.object_store.cluster_dir = arguments.cluster.dir;
  const Marker::Options marker = Marker::options_for(arguments.cluster, arguments.object_store);
  for (std::string* path : {&arguments.data_dir, &arguments.pg_distrib_dir, &arguments.pg_records_dir}) {
    if (!path->empty()) *path = std::filesystem::absolute(*path);  // The working directory may change.
  }
  HELIUM_TRY(make_dirs(arguments.data_dir));
  const DirWatch watch(arguments.data_dir);
  HELIUM_ASSIGN(options.data_dir, become_storage_user(arguments.data_dir, pageserver_grants(arguments)));
  options.pg_distrib_dir = arguments.pg_distrib_dir;
  options.pg_records_dir = arguments.pg_records_dir;
  if (!arguments.broker.empty()) {
    HELIUM_ASSIGN(options.broker, parse_host_port(arguments.broker));
  }
  HELIUM_ASSIGN(const Fd lock, lock_data_dir(options.data_dir, arguments.data_dir));

  const auto metrics = std::make_shared<Metrics>();
  options.timeline.checkpoint_distance_bytes = arguments.checkpoint_distance_mb << 20;
  options.timeline.checkpoint_timeout = std::chrono::seconds(arguments.checkpoint_timeout_s);
  options.timeline.check_redo = arguments.check_redo;
  options.timeline.metrics = metrics;
  if (!failpoint_is_set(Failpoint::kLayerFreezeBytes))
    options.store.freeze_bytes = options.timeline.checkpoint_distance_bytes;
  HELIUM_TRY(set_storage_options(arguments, marker, options));

  HELIUM_ASSIGN(const std::unique_ptr<Tenants> tenants, Tenants::open(options));
  metrics->set_source([&](auto& families) { append_scraped_metrics(*tenants, families); });
  PageServiceServer page_service(*tenants, metrics);
  HELIUM_TRY(page_service.start(listen_pg));
  Verifications verifications(*tenants, metrics);
  Imports imports(*tenants);
  http::Server http(metrics->registry());
  add_routes(http, *tenants, verifications, arguments.id);
  add_import_routes(http, imports);
  serve_shard_routes(http, *tenants, listen_pg);
  http.route("POST", kConfirmStorePath, [](const http::Request&) {
    const Result<std::string> revision = confirm_store_config();
    return revision ? http::Response{.body = *revision} : http::error_response(revision.error());
  });
  HELIUM_TRY(http.start(listen_http));

  log::info("pageserver started", {{"id", arguments.id},
                                   {"page_service", to_string(listen_pg)},
                                   {"http", to_string(listen_http)},
                                   {"cores", arguments.machine.cores},
                                   {"memory_bytes", arguments.machine.memory_bytes},
                                   {"background_nice", arguments.background_nice},
                                   {"check_redo", arguments.check_redo}});
  const int signal = wait_for_stop(watch);
  log::info("pageserver is stopping", {{"signal", signal}});
  metrics->set_source(nullptr);
  if (options.object_store) options.object_store->cancel();
  imports.stop();
  // Cancel running rebuilds first, because http.stop() waits for the requests that run them.
  tenants->cancel_rebuilds();
  http.stop();
  verifications.stop();
  page_service.stop();
  tenants->stop();
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  raise_descriptor_limit();
  limit_free_heap_memory();
  ::umask(0077);  // Other users must not read the pageserver's files.
  Arguments arguments;
  ProgramOptions app(
      "Helium's pageserver. It ingests WAL from the safekeepers and serves pages at any LSN to computes.");
  app.add_version("pageserver " HELIUM_VERSION);
  app.add_option("--id", arguments.id, "Numeric id of this pageserver").show_default();
  app.add_option("--datadir", arguments.data_dir, "Directory for the pageserver's data. Required except for a check");
  app.add_option("--listen-pg", arguments.listen_pg, "HOST:PORT on which the page service listens for computes")
      .show_default();
  app.add_option("--listen-http", arguments.listen_http, "HOST:PORT on which the management API listens")
      .show_default();
  app.add_option("--broker", arguments.broker, "HOST:PORT of the storage broker");
  app.add_option("--pg-records-dir", arguments.pg_records_dir,
                 "Directory in which the cluster records the PostgreSQL build of each major version.");
  app.add_option("--pg-distrib-dir", arguments.pg_distrib_dir,
                 "Directory that contains vNN/bin/initdb for each PostgreSQL "
                 "version. It is searched before the system's directories");
  app.add_flag("--check-redo", arguments.check_redo,
               "Compare the result of redo with the page images that "
               "wal_consistency_checking adds to the WAL");
  app.add_option("--checkpoint-distance-mb", arguments.checkpoint_distance_mb,
                 "Flush a timeline's in-memory layer to disk when it reaches "
                 "this size, in MB")
      .in_range(1, 4096)
      .show_default();
  app.add_option("--checkpoint-timeout", arguments.checkpoint_timeout_s,
                 "Flush a timeline's in-memory layer to disk when it reaches "
                 "this age, in seconds")
      .in_range(1, 86400)
      .show_default();
  app.add_option(
      "--memory-bytes", arguments.machine.memory_bytes,
      "Memory from which the sizes of the caches and the default of --memory-budget are derived. The default is that of the machine or cgroup");
  app.add_option("--background-nice", arguments.background_nice,
                 "Nice value of the ingest, flush and compaction threads. The default is 19 if the pageserver has "
                 "its own scheduling group, and otherwise 0")
      .in_range(0, 19);
  const ProgramOption store = app.add_option("--object-store", arguments.object_store.text,
                                             "Directory or s3://BUCKET/PREFIX to upload layer files to. Without it, "
                                             "--datadir has the only copy");
  add_s3_options(app, arguments.object_store.s3);
  add_store_key_option(app, arguments.object_store);
  app.add_option("--disk-budget", arguments.disk_budget,
                 "Maximum size of the layer files in --datadir, for example "
                 "100GB. By default, there is no limit")
      .needs(store);
  app.add_option("--disk-reserve-bytes", arguments.disk_reserve_bytes,
                 "Free disk space, in bytes, that layer files must not use");
  app.add_option("--memory-budget", arguments.memory_budget,
                 "Maximum memory, for all timelines together, for ingested WAL "
                 "that is not flushed to layer files yet");
  app.add_option("--job-budget", arguments.job_budget,
                 "Maximum amount that compaction writes per second, before "
                 "compression. 0 means no limit");
  app.add_option("--fsck", arguments.fsck_tenant, "Check this tenant's data in the object store and exit").needs(store);
  app.add_option("--check-backup", arguments.check.tenant,
                 "Print as JSON up to where this tenant's timelines can be recovered from the object store, and exit")
      .needs(store);
  app.add_option("--check-depth", arguments.check.depth,
                 "What --check-backup verifies: the layers' 'sizes', their 'content', or also the 'history' of WAL")
      .show_default();
  app.add_option("--check-rate-mb", arguments.check.mb_per_second,
                 "Megabytes per second that --check-backup reads. 0 means no limit")
      .in_range(0, 1'000'000);
  app.add_option("--check-copy-to", arguments.check.copy_dir,
                 "Directory in which --check-backup saves the objects that it reads");
  app.add_flag("--check-drops-root", arguments.check.drops_root, "Run --check-backup as the storage user");
  app.add_option("--credentials", arguments.credentials, auth::kCredentialsHelp);
  app.add_option("--cluster-id", arguments.cluster.id,
                 "Id of the cluster. Connections from processes of other "
                 "clusters are refused");
  app.add_option("--cluster-folder", arguments.cluster.dir,
                 "Directory of the cluster. With --cluster-id, its marker must allow claiming tenants");
  app.add_option("--marker-node", arguments.marker_node, "Use the marker of this node instead of the cluster's");
  app.parse_or_exit(argc, argv);
  set_own_cluster(arguments.cluster);
  if (const Status adopted = auth::load_credentials(arguments.credentials); !adopted)
    return print_error(adopted.error());
  const auto exit_code = !arguments.check.tenant.empty()
                             ? run_backup_check(arguments.check, arguments.object_store, arguments.disk_reserve_bytes)
                         : !arguments.fsck_tenant.empty() ? run_fsck(arguments.fsck_tenant, arguments.object_store)
                                                          : run(arguments);
  return exit_code ? *exit_code : print_error(exit_code.error());
}
