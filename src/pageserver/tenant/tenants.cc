#include "pageserver/tenant/tenants.h"

#include <future>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/format.h"
#include "pageserver/ingest/project_templates.h"
#include "pageserver/layer/partial_dir.h"
#include "pageserver/tenant/maintenance.h"
#include "pageserver/tenant/secondaries.h"
#include "common/base/threads/for_each.h"

namespace helium::pageserver {
namespace {

// Returns the elements of a set or map by ShardId that belong to the tenant.
auto shards_among(const auto& shards, const TenantId& tenant) {
  return std::ranges::subrange(shards.lower_bound(tenant), shards.lower_bound({tenant, UINT32_MAX, 0}));
}

Error secondary_error(const ShardId& id) {
  return {.code = ErrorCode::kUnavailable,
          .message = fmt::format("this pageserver is only a secondary of tenant {}", id),
          .hint = "Try again at the pageserver that 'helium tenant list' shows."};
}

}  // namespace

using layer::Claim;

Tenants::Tenants(TenantsOptions options)
    : options_(std::move(options)),
      secondaries_(std::make_unique<Secondaries>(options_)),
      has_discovered_(!options_.object_store) {}

Result<std::unique_ptr<Tenants>> Tenants::open(TenantsOptions options) {
  options.templates = std::make_shared<ProjectTemplates>(options.data_dir, options.store);
  options.timeline.maintenance_set = std::make_shared<MaintenanceSet>();
  std::unique_ptr<Tenants> tenants(new Tenants(std::move(options)));
  if (const auto& address = tenants->options_.broker)
    tenants->broker_ =
        std::make_unique<broker::BrokerClient>(*address, std::bind_front(&Tenants::on_progress, tenants.get()));
  HELIUM_TRY(tenants->load());
  tenants->secondaries_->start();
  tenants->maintenance_ = std::make_unique<Maintenance>(*tenants);
  return tenants;
}

Tenants::~Tenants() { stop(); }

void Tenants::stop() {
  if (broker_) broker_->stop();  // No broker updates arrive after this.
  maintenance_.reset();
  secondaries_->stop();
  for (const auto& tenant : tenants()) tenant->stop();
}

Status Tenants::load() {
  // Only open() calls this, before any other thread can use the object, so it takes no lifecycle mutex.
  HELIUM_TRY(secondaries_->load());
  Disk& disk = *options_.store.disk;
  const std::filesystem::path root = options_.data_dir / "tenants";
  HELIUM_TRY(disk.make_dirs(root));
  HELIUM_ASSIGN(const std::vector<std::string> dirs, disk.list_dirs(root));
  std::set<ShardId> found;
  for (const std::string& name : dirs) {
    const auto id = parse_shard_id(name.substr(0, name.find('.')));
    if (!id) continue;
    if (name == to_string(*id))
      found.insert(*id);
    else if (layer::PartialDir::final_name_of(name) == to_string(*id) ||
             name == (to_string(*id) += layer::kDeletedSuffix))
      layer::PartialDir::remove(disk, root / name);
  }
  if (found.size() > kLoadedAtStartMax) {
    const MutexLock lock(mutex_);
    unloaded_.swap(found);
    for (const ShardId& id : unloaded_)
      if (broker_) broker_->subscribe({id.tenant, {}});
  }
  for (const ShardId& id : found) HELIUM_TRY(add(id));
  return {};
}

bool Tenants::is_unloaded(const ShardId& id) const {
  const MutexLock lock(mutex_);
  return unloaded_.contains(id);
}

std::shared_ptr<Tenant> Tenants::load_unloaded(const ShardId& id) const {
  const MutexLock load_lock(load_mutex_);
  return is_unloaded(id) ? construct(id, Tenant::AttachMode::kOnlyIfOwner, std::nullopt) : nullptr;
}

// The attach runs on another thread, because the tenant serves reads even if the object store does not respond.
void Tenants::load_and_attach(const ShardId& id) const {
  const std::shared_ptr<Tenant> loaded = load_unloaded(id);
  if (!loaded) return;
  const auto ended = std::make_shared<std::promise<void>>();
  const std::future<void> future = ended->get_future();
  attach_threads_.submit([loaded, ended] {
    (void)loaded->run_pending_work();  // Maintenance retries it, and logs the error.
    ended->set_value();
  });
  future.wait_for(std::chrono::seconds(1));
}

std::shared_ptr<Tenant> Tenants::load_next() {
  while (true) {
    MutexLock lock(mutex_);
    if (unloaded_.empty()) return nullptr;
    const ShardId id = *unloaded_.begin();
    lock.unlock();
    if (std::shared_ptr<Tenant> loaded = load_unloaded(id)) return loaded;
  }
}

// --- Adding and removing tenants ---

// Loads a new instance of the tenant from its directory, which is created if it is missing.
Result<std::shared_ptr<Tenant>> Tenants::add(const ShardId& id, Tenant::AttachMode attach_mode,
                                             std::optional<uint64_t> assignment) {
  const auto before = tenant(id);
  if (before) (*before)->stop();
  if (!options_.store.disk->exists(Tenant::dir(options_, id))) HELIUM_TRY(Tenant::make_dir(options_, id));
  return construct(id, attach_mode, assignment);
}

std::shared_ptr<Tenant> Tenants::construct(const ShardId& id, Tenant::AttachMode attach_mode,
                                           std::optional<uint64_t> assignment) const {
  {
    const MutexLock lock(mutex_);
    being_added_.insert(id);
  }
  if (broker_) broker_->subscribe({id.tenant, {}});
  // Without the secondary's files the tenant is only slower, so an error here does not stop the attach.
  if (Status moved = secondaries_->hand_over(id, Tenant::dir(options_, id) / layer::TenantStore::kWarmDir); !moved)
    log::warn("could not take over the files of the secondary", {{"tenant", to_string(id)}, {"error", moved.error()}});
  auto added = std::make_shared<Tenant>(id, options_, attach_mode, assignment,
                                        [this](const TimelineEntry& entry) { replay_broker_updates(entry); });
  {
    const MutexLock lock(mutex_);
    being_added_.erase(id);
    unloaded_.erase(id);
    used_.insert(id);
    tenants_[id] = added;
  }
  // Broker updates and rounds of maintenance could not find the tenant until now, and are not repeated for an idle
  // timeline. Replaying the updates also requests maintenance again.
  for (const TimelineEntry& entry : added->timelines())
    if (entry.receiver) replay_broker_updates(entry);
  return added;
}

Status Tenants::remove(const ShardId& id) {
  const auto before = tenant(id);
  if (!before) return {};
  (*before)->stop();
  Disk& disk = *options_.store.disk;
  const std::filesystem::path dir = Tenant::dir(options_, id), deleted_dir = dir.string() += layer::kDeletedSuffix;
  HELIUM_TRY(disk.remove_tree(deleted_dir));
  HELIUM_TRY(disk.rename(dir, deleted_dir));
  {
    const MutexLock lock(mutex_);
    tenants_.erase(id);
    if (broker_ && shards_among(tenants_, id.tenant).empty() && shards_among(unloaded_, id.tenant).empty() &&
        shards_among(being_added_, id.tenant).empty())
      broker_->unsubscribe({id.tenant, {}});
  }
  HELIUM_TRY(disk.sync_dir(dir.parent_path()));
  log::info("tenant was removed from this pageserver", {{"tenant", to_string(id)}});
  return disk.remove_tree(deleted_dir);
}

Result<Claim> Tenants::read_newest_claim(const ShardId& id) const {
  return options_.object_store ? layer::RemoteTenant(options_.object_store, id).newest_claim() : Claim();
}

Result<bool> Tenants::is_in_shard_map(const ShardId& id) const {
  if (!options_.object_store) return fail(ErrorCode::kInvalid, "shards need an object store");
  HELIUM_ASSIGN(const Claim claim, read_newest_claim(id.tenant));
  if (claim.owner == Claim::kDeleted) return false;
  HELIUM_ASSIGN(const ShardMap map, read_shard_map(*options_.object_store, id.tenant));
  // The store may have lost the map, which must not make the shard look obsolete.
  if (map.epoch < id.split) return fail(ErrorCode::kInvalid, fmt::format("the shard map is older than shard {}", id));
  return map.lists(id);
}

Status Tenants::create_tenant(const TenantId& id) {
  if (!id.is_valid()) return fail(ErrorCode::kInvalid, "the tenant id must not be zero");
  const MutexLock exclusive_lock(lifecycle_mutex(id));
  if (tenant(id)) return fail(ErrorCode::kExists, fmt::format("tenant {} already exists", id));
  HELIUM_ASSIGN(const Claim claim, read_newest_claim(id));
  if (claim.generation > 0)
    return fail(ErrorCode::kInvalid,
                fmt::format("tenant {} already exists in the object store (owner: {})", id, claim.owner),
                "Choose another tenant id.");
  HELIUM_ASSIGN(const auto added, add(id));
  return added->run_pending_work();
}

Status Tenants::attach_tenant(const ShardId& id, std::optional<uint64_t> assignment) {
  const MutexLock exclusive_lock(lifecycle_mutex(id));
  HELIUM_ASSIGN(const Claim claim, read_newest_claim(id));
  const auto known = tenant(id);
  HELIUM_ASSIGN(const bool exists, id.number == 0 ? claim.generation > 0 || known : is_in_shard_map(id));
  if (claim.owner == Claim::kDeleted || !exists)
    return fail(ErrorCode::kNotFound, fmt::format("the object store has no tenant {}", id));
  if (assignment && !claim.yields_to(options_.owner, *assignment))
    return fail(ErrorCode::kExists,
                fmt::format("assignment {} of tenant {} is out of date, because the object store has assignment {}",
                            *assignment, id, claim.assignment));
  // The owner also writes a claim for a later order. Otherwise the order of a canceled migration could still succeed.
  const bool is_current = claim.generation == 0 || assignment.value_or(claim.assignment) == claim.assignment;
  if (is_current && known && (*known)->check_active() && (*known)->generation() == claim.generation) return {};
  HELIUM_ASSIGN(const auto added, add(id, Tenant::AttachMode::kTakeOver, assignment));
  return added->run_pending_work();
}

// After a failure, the object store may or may not name the new owner. Loading the tenant again determines which.
Status Tenants::release_ownership(Tenant& tenant, std::string_view successor) {
  Status status = tenant.release_ownership(successor);
  if (!status && tenant.is_closed()) (void)add(tenant.shard_id());
  return status;
}

Status Tenants::detach_tenant(const ShardId& id) {
  const MutexLock exclusive_lock(lifecycle_mutex(id));
  HELIUM_ASSIGN(const auto known, tenant(id));
  HELIUM_TRY(release_ownership(*known, Claim::kNobody));
  return remove(id);
}

Status Tenants::forget_tenant(const ShardId& id) {
  const MutexLock exclusive_lock(lifecycle_mutex(id));
  const auto known = tenant(id);
  if (!known) return {};
  HELIUM_ASSIGN(const Claim claim, read_newest_claim(id));
  if (claim.generation == 0)
    return fail(ErrorCode::kUnavailable, fmt::format("the object store has no claim for tenant {}", id));
  if (claim.names(options_.owner))
    return fail(ErrorCode::kExists, fmt::format("no other pageserver has taken over tenant {}", id),
                "Attach it to another pageserver first.");
  if (claim.owner != Claim::kDeleted) HELIUM_TRY((*known)->check_all_in_store());
  return remove(id);
}

Status Tenants::delete_tenant(const ShardId& id) {
  const MutexLock exclusive_lock(lifecycle_mutex(id));
  HELIUM_ASSIGN(const Claim claim, read_newest_claim(id));
  if (claim.owner != Claim::kDeleted) {
    HELIUM_ASSIGN(const bool is_needed, id.number == 0 ? false : is_in_shard_map(id));
    if (is_needed) return fail(ErrorCode::kInvalid, fmt::format("shard {} can only be deleted with its tenant", id));
    if (claim.generation > 0 && secondaries_->contains(id)) return fail(secondary_error(id));
    if (claim.generation == 0) HELIUM_TRY(secondaries_->remove(id));
    if (claim.generation > 0 && !tenant(id))
      return fail(ErrorCode::kExists, fmt::format("tenant {} is not attached to this pageserver", id),
                  "Attach it first with 'helium tenant attach'.");
    HELIUM_ASSIGN(const auto known, tenant(id));
    HELIUM_TRY(release_ownership(*known, Claim::kDeleted));
  }
  if (const std::shared_ptr<Tenant> running = find_loaded(id)) running->stop();
  if (options_.object_store) HELIUM_TRY(Tenant::remove_from_store(options_, id));
  HELIUM_TRY(secondaries_->remove(id));
  // Remove the local directory last. After a crash, it makes the next startup load the tenant and finish the deletion.
  return remove(id);
}

Status Tenants::discover() {
  if (has_discovered_) return {};
  HELIUM_ASSIGN(const std::set<ShardId> ids, layer::RemoteTenant::list_tenants(*options_.object_store));
  const auto add_if_owned = [&](const ShardId& id) -> Status {
    const MutexLock exclusive_lock(lifecycle_mutex(id));
    if (is_unloaded(id) || tenant(id)) return {};
    HELIUM_ASSIGN(const Claim claim, read_newest_claim(id));
    if (claim.names(options_.owner)) HELIUM_TRY(add(id));
    return {};
  };
  const std::vector<ShardId> listed(ids.begin(), ids.end());
  std::vector<Status> results(listed.size());  // One tenant's error does not hide the others.
  HELIUM_TRY(for_each_concurrently(listed.size(), kConcurrentAttaches,
                                   [&](size_t i) { return results[i] = add_if_owned(listed[i]), Status(); }));
  for (const Status& result : results) HELIUM_TRY(result);
  has_discovered_ = true;
  return {};
}

Status Tenants::add_secondary(const ShardId& id) {
  if (!id.tenant.is_valid()) return fail(ErrorCode::kInvalid, "the tenant id must not be zero");
  const MutexLock exclusive_lock(lifecycle_mutex(id));
  if (tenant(id))
    return fail(ErrorCode::kExists, fmt::format("tenant {} is on this pageserver, so it cannot be a secondary", id),
                "Move the tenant to another pageserver first.");
  return secondaries_->add(id);
}

// --- Lookup ---

Result<std::shared_ptr<Tenant>> Tenants::tenant(const ShardId& id) const {
  if (is_unloaded(id)) load_and_attach(id);
  // The lock is held throughout, so that a secondary that is being attached is found as one or the other.
  const MutexLock lock(mutex_);
  if (const auto found = tenants_.find(id); found != tenants_.end()) {
    used_.insert(id);
    return found->second;
  }
  if (being_added_.contains(id)) return fail(ErrorCode::kUnavailable, fmt::format("tenant {} is not attached yet", id));
  if (secondaries_->contains(id)) return fail(secondary_error(id));
  if (has_discovered_)
    return fail(ErrorCode::kNotFound, fmt::format("there is no tenant {} on this pageserver", id),
                "If the tenant is detached, run 'helium tenant attach'.");
  return fail(ErrorCode::kUnavailable,
              fmt::format("tenant {} is not on the pageserver's disk, and the object store has not responded yet", id),
              fmt::format("Check that {} is available.", options_.object_store->describe()));
}

std::vector<std::shared_ptr<Tenant>> Tenants::tenants() const {
  const MutexLock lock(mutex_);
  std::vector<std::shared_ptr<Tenant>> all;
  for (const auto& [id, tenant] : tenants_) all.push_back(tenant);
  return all;
}

std::set<ShardId> Tenants::unloaded_tenants() const {
  const MutexLock lock(mutex_);
  return unloaded_;
}

size_t Tenants::count() const {
  const MutexLock lock(mutex_);
  return tenants_.size() + unloaded_.size();
}

std::set<ShardId> Tenants::take_used() {
  const MutexLock lock(mutex_);
  return std::exchange(used_, {});
}

std::shared_ptr<Tenant> Tenants::find_loaded(const ShardId& id) const {
  const MutexLock lock(mutex_);
  const auto found = tenants_.find(id);
  return found == tenants_.end() ? nullptr : found->second;
}

std::vector<ShardId> Tenants::next_in_rotation(ShardId& position, size_t count) const {
  const MutexLock lock(mutex_);
  std::vector<ShardId> ids;
  for (auto next = tenants_.upper_bound(position); ids.size() < std::min(count, tenants_.size()); ++next) {
    if (next == tenants_.end()) next = tenants_.begin();
    ids.push_back(position = next->first);
  }
  return ids;
}

std::vector<TimelineEntry> Tenants::all_timelines() const {
  std::vector<TimelineEntry> all;
  for (const auto& tenant : tenants()) std::ranges::move(tenant->timelines(), std::back_inserter(all));
  return all;
}

Result<std::shared_ptr<Timeline>> Tenants::create_timeline(const TenantId& id, const NewTimeline& request) {
  HELIUM_ASSIGN(const auto found, tenant(id));
  return found->create_timeline(request);
}

Result<std::shared_ptr<Timeline>> Tenants::find(const ShardId& shard, const TimelineId& id) const {
  HELIUM_ASSIGN(const auto found, tenant(shard));
  return found->find(id);
}

Result<TimelineEntry> Tenants::find_entry(const ShardId& shard, const TimelineId& id) const {
  HELIUM_ASSIGN(const auto found, tenant(shard));
  return found->find_entry(id);
}

Result<std::vector<TimelineEntry>> Tenants::list_timelines(const ShardId& id) const {
  HELIUM_ASSIGN(const auto found, tenant(id));
  return found->timelines();
}

Result<std::vector<TimelineId>> Tenants::rebuild(const ShardId& shard, const TimelineId& id,
                                                 const std::vector<HostPort>& safekeepers) {
  const MutexLock rebuild_lock(rebuild_mutex_, std::try_to_lock);
  if (!rebuild_lock.owns_lock() && shard.number == 0)
    return fail(ErrorCode::kExists, "another rebuild is still running",
                "A rebuild continues even if its client has disconnected. Try again when it has ended.");
  HELIUM_ASSIGN(const auto found, tenant(shard));
  return found->rebuild(id, safekeepers, rebuilds_canceled_);
}

// --- WAL sources ---

void Tenants::hint_source(const ShardId& shard, const TimelineId& id, const HostPort& safekeeper, Lsn upto) const {
  if (const auto found = tenant(shard)) (*found)->hint_source(id, safekeeper, upto);
}

void Tenants::on_progress(const broker::TimelineProgress& progress) {
  const auto address = parse_host_port(progress.wal_address);
  if (!address) return;
  std::vector<TenantTimelineId> to_review;
  std::vector<ShardId> shards;
  {
    const MutexLock lock(mutex_);
    to_review = broker_updates_.take_timelines_to_review();
    if (!broker_updates_.save(progress.id, progress.safekeeper_id,
                              {*address, progress.commit_lsn, progress.remote_consistent_lsn})) {
      // Loading a shard cannot replay this update.
      for (const ShardId& id : shards_among(unloaded_, progress.id.tenant)) shards.push_back(id);
    }
    for (const auto& [id, tenant] : shards_among(tenants_, progress.id.tenant)) shards.push_back(id);
  }
  for (const ShardId& shard : shards)
    if (const auto entry = find_entry(shard, progress.id.timeline); entry && entry->receiver)
      entry->receiver->on_progress(*address, progress.commit_lsn, progress.remote_consistent_lsn);
  for (const TenantTimelineId& id : to_review) forget_broker_updates_if_unneeded(id);
}

void Tenants::forget_broker_updates_if_unneeded(const TenantTimelineId& id) {
  std::vector<std::shared_ptr<Tenant>> shards;
  {
    const MutexLock lock(mutex_);
    if (!shards_among(unloaded_, id.tenant).empty() || !shards_among(being_added_, id.tenant).empty()) return;
    for (const auto& [shard_id, shard] : shards_among(tenants_, id.tenant)) shards.push_back(shard);
    // If the tenant returns, its new subscription gets the updates again.
    if (shards.empty()) return broker_updates_.forget(id);
  }
  for (const std::shared_ptr<Tenant>& shard : shards)
    if (!shard->has_deleted(id.timeline)) return;
  const MutexLock lock(mutex_);
  broker_updates_.forget(id);
}

void Tenants::replay_broker_updates(const TimelineEntry& entry) const {
  const MutexLock lock(mutex_);
  for (const auto& [safekeeper_id, update] : broker_updates_.of(entry.id))
    entry.receiver->on_progress(update.safekeeper, update.commit_lsn, update.remote_consistent_lsn);
}

}  // namespace helium::pageserver
