// Implements Tenant::create_timeline(), which creates a root from a template, initdb or an import, or a branch.

#include <thread>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/io/pg_distribution.h"
#include "pageserver/ingest/cluster_image.h"
#include "pageserver/format.h"
#include "pageserver/ingest/project_templates.h"
#include "pageserver/ingest/record_end.h"
#include "pageserver/tenant/tenant.h"

namespace helium::pageserver {
namespace {

constexpr int kImportRetries = 600;  // Retries are one second apart.

Status check_matches_ancestor(const NewTimeline& request, const Timeline& ancestor) {
  if (request.pg_version && *request.pg_version != ancestor.pg_version())
    return fail(ErrorCode::kInvalid, fmt::format("a branch of timeline {} must use PostgreSQL {} like its ancestor, "
                                                 "not {}",
                                                 *request.ancestor_id, ancestor.pg_version(), *request.pg_version));
  if (!request.data_checksums) return {};
  HELIUM_ASSIGN(const bool data_checksums, ancestor.data_checksums());
  if (*request.data_checksums == data_checksums) return {};
  return fail(ErrorCode::kInvalid, fmt::format("a branch of timeline {} must have data checksums {} like its "
                                               "ancestor",
                                               *request.ancestor_id, data_checksums ? "on" : "off"));
}

Result<InitdbSpec> initdb_spec(const NewTimeline& request, const TenantsOptions& options) {
  HELIUM_ASSIGN(const int pg_version,
                request.pg_version ? *request.pg_version : newest_pg_version(options.pg_distrib_dir));
  HELIUM_ASSIGN(const std::filesystem::path bin_dir,
                find_pg_bin_dir(options.pg_distrib_dir, pg_version, options.pg_records_dir));
  const bool data_checksums = request.data_checksums.value_or(has_checksums_by_default(pg_version));
  return InitdbSpec{bin_dir, pg_version, data_checksums, request.from_template};
}

Result<ClusterImage> image_to_import(const NewTimeline& request, const TenantsOptions& options) {
  if (!request.import_from.empty()) return ClusterImage::open(request.import_from);
  HELIUM_ASSIGN(const InitdbSpec spec, initdb_spec(request, options));
  return cached_initdb(options.data_dir / "initdb_cache", spec);
}

// Returns the retry policy for uploads. Only imports retry, so that a short outage of the object store does not waste
// hours of work.
layer::TenantStore::ShouldRetry upload_retry_policy(const NewTimeline& request) {
  if (request.import_from.empty() && !request.fill) return {};
  return [&request, retries = 0](const Error& error) mutable {
    const bool is_final =
        error.code == ErrorCode::kFenced || error.code == ErrorCode::kCanceled || error.code == ErrorCode::kCorrupt;
    if (is_final || request.progress->canceled || ++retries > kImportRetries) return false;
    if (retries == 1)
      log::warn("import could not upload to the object store, retrying", {{"timeline", request.id}, {"error", error}});
    std::this_thread::sleep_for(std::chrono::seconds(1));
    return true;
  };
}

}  // namespace

Result<Tenant::TreeLock> Tenant::lock_tree(bool during_backups) {
  const MutexLock lock(imports_mutex_);
  if (imports_.size() == (during_backups ? unlocked_imports_ : 0)) return TreeLock(tree_mutex_);
  return fail(ErrorCode::kUnavailable, fmt::format("an import is running in tenant {}", id_),
              "Try again when it has ended.");
}

Tenant::TreeLock Tenant::cancel_imports_and_lock_tree() {
  const MutexLock lock(imports_mutex_);
  for (ImageProgress* each : imports_) each->canceled = true;
  return TreeLock(tree_mutex_);
}

// A backup can take hours, and branches must be deleted meanwhile. Its store is not yet known to anything else. The
// caller holds tree_mutex_ in shared mode.
Status Tenant::fill_without_tree_lock(const NewTimeline& request, layer::TimelineStore& store) {
  tree_mutex_.unlock_shared();
  MutexLock lock(imports_mutex_);
  ++unlocked_imports_;
  lock.unlock();
  const Status filled = request.fill(store);
  lock.lock();
  --unlocked_imports_;
  tree_mutex_.lock_shared();
  return filled && request.progress->canceled ? fail(ErrorCode::kCanceled, "the import was canceled") : filled;
}

Status Tenant::import_timeline(const NewTimeline& request) {
  {
    const MutexLock lock(imports_mutex_);
    imports_.insert(request.progress);
  }
  const auto created = create_timeline(request);
  const MutexLock lock(imports_mutex_);
  imports_.erase(request.progress);
  return created ? Status() : fail(created.error());
}

Result<std::shared_ptr<Timeline>> Tenant::create_timeline(const NewTimeline& request) {
  HELIUM_ASSIGN(const auto timeline, create_timeline_here(request));
  (void)update_other_shards(
      Urgency::kIfHealthy);  // Maintenance repeats it, and computes wait for a shard that is late.
  return timeline;
}

Result<std::shared_ptr<Timeline>> Tenant::create_timeline_here(const NewTimeline& request) {
  if (!request.id.is_valid()) return fail(ErrorCode::kInvalid, "the timeline id must not be zero");
  // Check before locking, because an attach may hold the lock while the object store hangs.
  HELIUM_TRY(check_active());
  const std::shared_lock tree_lock(tree_mutex_);
  HELIUM_TRY(check_active());
  if (find_entry(request.id)) return fail(ErrorCode::kExists, fmt::format("timeline {} already exists", request.id));
  TimelineEntry ancestor;
  if (request.ancestor_id) {
    HELIUM_TRY(find(*request.ancestor_id));
    ancestor = *find_entry(*request.ancestor_id);
  }
  HELIUM_ASSIGN(const auto store, request.ancestor_id ? create_branch(request, ancestor) : create_root(request));
  return add_entry({request.id, request.ancestor_id, store}, ancestor.timeline);
}

Result<std::shared_ptr<Timeline>> Tenant::add_entry(const layer::TenantStore::Member& member,
                                                    std::shared_ptr<Timeline> ancestor) {
  const TimelineEntry entry = open_entry(member, std::move(ancestor));
  {
    const MutexLock lock(mutex_);
    timelines_[member.id] = entry;
  }
  if (entry.timeline) on_added_(entry);
  return find(member.id);
}

Result<std::shared_ptr<layer::TimelineStore>> Tenant::create_root(const NewTimeline& request) {
  if (request.fill)
    return stores_.create(
        {.timeline_id = request.id, .start_lsn = request.fill_lsn},
        [&](layer::TimelineStore& store) { return fill_without_tree_lock(request, store); },
        upload_retry_policy(request));
  std::shared_ptr<const ProjectTemplate> project;
  std::optional<ClusterImage> own_image;
  if (request.from_template) {
    HELIUM_ASSIGN(const InitdbSpec spec, initdb_spec(request, options_));
    HELIUM_ASSIGN(project, options_.templates->get(spec));
  } else {
    HELIUM_ASSIGN(own_image, image_to_import(request, options_));
  }
  const ClusterImage& image = project ? project->image : *own_image;
  ImageProgress unused_progress;
  const auto fill = [&](layer::TimelineStore& store) {
    if (project) return project->import_into(store);
    return image.import_into(store, request.progress ? *request.progress : unused_progress);
  };
  HELIUM_ASSIGN(auto store, stores_.create({.timeline_id = request.id, .start_lsn = image.end_lsn()}, fill,
                                           upload_retry_policy(request), project ? project->layers.get() : nullptr));
  log::info("timeline created", {{"timeline", to_string(TenantTimelineId{id_.tenant, request.id})},
                                 {"pg_version", image.pg_version()},
                                 {"data_checksums", image.data_checksums()},
                                 {"lsn", store->start_lsn()}});
  return store;
}

Result<std::shared_ptr<layer::TimelineStore>> Tenant::create_branch(const NewTimeline& request,
                                                                    const TimelineEntry& entry) {
  Timeline& ancestor = *entry.timeline;
  HELIUM_TRY(check_matches_ancestor(request, ancestor));
  if (!request.ancestor_start_lsn && !ancestor.has_inherited_data()) return fail(ancestor.ancestor_lag_error());
  const Lsn requested_lsn = request.ancestor_start_lsn.value_or(ancestor.readable_lsn());
  HELIUM_ASSIGN(
      const Timeline::BranchPoint point,
      ancestor.branch_point(requested_lsn, request.exact ? Timeline::Rounding::kExact : Timeline::Rounding::kDown));
  // A branch point that the ancestor has not ingested yet must be a record end, or the branch could never start.
  if (!point.start && point.lsn != ancestor.start_lsn()) {
    if (auto ends =
            check_record_end(entry.wal_sources(request.safekeepers), entry.id, ancestor.pg_version(), point.lsn);
        !ends) {
      ancestor.cancel_position_request(point.lsn);
      return fail(std::move(ends).error());
    }
  }
  TimelineMetadata metadata{ancestor.pg_version(), ancestor.system_identifier(), std::nullopt};
  if (point.start) metadata.state = IngestState{point.start->record_start, point.lsn, point.start->checkpoint, {}};
  HELIUM_ASSIGN(auto store, stores_.create({request.id, point.lsn, ancestor.store(), point.lsn, encode(metadata)}));
  log::info("branch created", {{"timeline", to_string(TenantTimelineId{id_.tenant, request.id})},
                               {"ancestor", *request.ancestor_id},
                               {"asked", requested_lsn},
                               {"lsn", point.lsn},
                               {"ahead", !point.start.has_value()}});
  return store;
}

}  // namespace helium::pageserver
