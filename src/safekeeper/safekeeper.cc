#include "safekeeper/safekeeper.h"

#include <fmt/format.h>

#include <chrono>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/pg/constants.h"
#include "safekeeper/timeline/peer_follower.h"
#include "safekeeper/timeline/publish_throttle.h"
#include "safekeeper/server/lag_limit.h"

namespace helium::safekeeper {
namespace {

constexpr auto kPublishInterval = std::chrono::milliseconds(50);  // Minimum time between publishing rounds.
constexpr auto kRepublishInterval = std::chrono::seconds(1);      // A busy, open timeline is published this often.
// The other timelines, unless they are dormant, are split into this many batches. One batch is published per
// kRepublishInterval.
constexpr size_t kIdleTimelineBatches = 60;
constexpr auto kHousekeepingInterval = std::chrono::seconds(1);
constexpr auto kOffloadInterval = std::chrono::seconds(1);
constexpr auto kCatchUpInterval = std::chrono::seconds(1);
constexpr const char* kIdFile = "safekeeper.id";
constexpr std::string_view kCreationMarkerSuffix = ".creating";

bool has_same_parameters(const TimelineConstants& a, const ControlFile& b) {
  return a.pg_version == b.pg_version && a.system_id == b.system_id && a.start_lsn == b.acceptor.start_lsn;
}

void add_to_residency_stats(const RetentionInputs& inputs, Metrics::ResidencyStats& total) {
  switch (inputs.residency) {
    case Residency::kRecovering: ++total.recovering; break;
    case Residency::kOpen: ++total.open; break;
    case Residency::kClosed: ++total.closed; break;
    case Residency::kEvicted: ++total.evicted; return;
  }
  const uint64_t first_segno = pg::wal_segment_number(inputs.local_start_lsn);
  total.local_wal_bytes += (pg::wal_segment_number(inputs.flush_lsn) + 1 - first_segno) * pg::kWalSegmentSize;
  const Lsn backup_lsn = std::max(inputs.backup_lsn, backup_start(inputs.start_lsn));
  if (inputs.commit_lsn > backup_lsn) total.not_offloaded_bytes += inputs.commit_lsn - backup_lsn;
}

}  // namespace

Result<std::unique_ptr<Safekeeper>> Safekeeper::open(Options options) {
  std::unique_ptr<Safekeeper> safekeeper(new Safekeeper(std::move(options)));
  HELIUM_TRY(safekeeper->recover());
  return safekeeper;
}

Safekeeper::Safekeeper(Options options) : options_(std::move(options)), activity_(options_.id) {
  if (options_.environment.store)
    backup_ = std::make_unique<WalBackup>(options_.backup, *options_.environment.time, metrics_);
}

Safekeeper::~Safekeeper() {
  stop();
  backup_.reset();  // Waits for the running uploads, which hold references to their timelines.
  // Destroy the timelines before our other members, because their destructors save the WAL positions and call hooks
  // that use those members.
  timelines_.clear();
}

Status Safekeeper::recover() {
  Disk& disk = *options_.environment.disk;
  HELIUM_TRY(disk.make_dirs(options_.datadir));
  const std::filesystem::path id_file = options_.datadir / kIdFile;
  if (Result<Bytes> content = disk.read_all(id_file); content) {
    const std::string_view text = as_text(*content);
    if (text != fmt::format("{}\n", options_.id)) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("data directory '{}' belongs to safekeeper {}", options_.datadir.string(),
                              text.substr(0, text.find('\n'))),
                  "Pass that number as --id, or use another --datadir.");
    }
  } else if (content.error().code == ErrorCode::kNotFound) {
    HELIUM_ASSIGN(const std::vector<std::string> dir_names, disk.list_dirs(options_.datadir));
    for (const std::string& name : dir_names) {
      if (!parse_tenant_id(name)) continue;
      return fail(ErrorCode::kInvalid,
                  fmt::format("'{}' is missing, but the data directory contains tenants", id_file.string()),
                  "Restore the file, which holds the id of the safekeeper that owns this data directory, or use "
                  "another --datadir.");
    }
    HELIUM_TRY(disk.replace_file(id_file, as_bytes(fmt::format("{}\n", options_.id))));
  } else {
    return fail(content.error());
  }
  auto lock = disk.lock_file(id_file);
  if (!lock && lock.error().code == ErrorCode::kExists) {
    return fail(ErrorCode::kExists,
                fmt::format("another safekeeper is using data directory '{}'", options_.datadir.string()),
                "Stop it first.");
  }
  if (!lock) return fail(std::move(lock).error());
  datadir_lock_ = std::move(*lock);
  // A killed process may have left directory entries that are not durable yet.
  HELIUM_TRY(disk.sync_dir(options_.datadir));
  HELIUM_ASSIGN(const std::vector<std::string> dirs, disk.list_dirs(options_.datadir));
  for (const std::string& name : dirs) {
    const Result<TenantId> tenant = parse_tenant_id(name);
    if (tenant) HELIUM_TRY(recover_tenant(options_.datadir / name, *tenant));
  }
  const MutexLock timelines_lock(mutex_);
  metrics_.set_timelines(timelines_.size());
  return {};
}

Status Safekeeper::recover_tenant(const std::filesystem::path& dir, TenantId tenant) {
  Disk& disk = *options_.environment.disk;
  HELIUM_TRY(clean_up_creations(dir, tenant));
  HELIUM_ASSIGN(const std::vector<std::string> dirs, disk.list_dirs(dir));
  for (const std::string& name : dirs) {
    const Result<TimelineId> timeline_id = parse_timeline_id(name);
    if (!timeline_id) continue;
    const TenantTimelineId id{tenant, *timeline_id};
    if (disk.exists(tombstone_path(id))) {  // The deletion was interrupted.
      remove_files(id);
      continue;
    }
    Result<std::shared_ptr<Timeline>> opened = Timeline::load(options_.environment, dir / name, options_.id, metrics_);
    const MutexLock lock(mutex_);
    if (opened) {
      register_timeline(*opened);
      continue;
    }
    Error error = std::move(opened).error();
    // The control file was lost. Never recreate it, because this safekeeper would forget its votes and acknowledgements
    // (rule 8). Leave the other files as they are.
    if (error.code == ErrorCode::kNotFound) {
      error = {.code = ErrorCode::kCorrupt,
               .message = fmt::format("control file '{}' is missing", (dir / name / kControlFileName).string()),
               .hint = "Delete the timeline on this safekeeper and replace this member "
                       "(docs/operations/safekeepers.md)."};
    }
    log::error("could not load timeline", {{"timeline", to_string(id)}, {"error", error}});
    timelines_[id] = {.timeline = nullptr, .load_error = std::move(error)};
    activity_.add(id, now());
  }
  return {};
}

// Cleans up creations that were interrupted. One without a control file was never acknowledged, so it is undone.
Status Safekeeper::clean_up_creations(const std::filesystem::path& dir, TenantId tenant) {
  Disk& disk = *options_.environment.disk;
  HELIUM_ASSIGN(const std::vector<Disk::Entry> files, disk.list_dir(dir));
  // A killed process may have left a tombstone, or the directory of an unfinished creation, that is not durable yet.
  // Other tenants need no sync, which would take seconds for thousands of them.
  if (std::ranges::any_of(files, [](const Disk::Entry& each) { return each.name.contains('.'); }))
    HELIUM_TRY(disk.sync_dir(dir));
  for (const Disk::Entry& file : files) {
    if (!file.name.ends_with(kCreationMarkerSuffix)) continue;
    const auto timeline_id = parse_timeline_id(file.name.substr(0, file.name.size() - kCreationMarkerSuffix.size()));
    if (!timeline_id) continue;
    const TenantTimelineId id{tenant, *timeline_id};
    const Result<Bytes> control = disk.read_all(timeline_dir(id) / kControlFileName);
    if (!control && control.error().code == ErrorCode::kNotFound)
      HELIUM_TRY(undo_creation(id));
    else
      HELIUM_TRY(remove_creation_marker(id));
  }
  return {};
}

// Creates a timeline's files. The ".creating" marker file is durable before any other file is created, and is removed
// once they are all durable, so that the next start can recognize an interrupted creation.
Status Safekeeper::create_files(const ControlFile& initial) {
  Disk& disk = *options_.environment.disk;
  HELIUM_TRY(disk.make_dirs(timeline_dir(initial.id).parent_path()));
  HELIUM_TRY(disk.replace_file(creation_marker_path(initial.id), as_bytes("being created\n")));
  HELIUM_TRY(Timeline::create(options_.environment, timeline_dir(initial.id), initial));
  return remove_creation_marker(initial.id);
}

Status Safekeeper::undo_creation(const TenantTimelineId& id) {
  Disk& disk = *options_.environment.disk;
  remove_files(id);
  // If the directory could not be removed, keep the ".creating" marker file, so that the next start retries the
  // cleanup.
  if (disk.exists(timeline_dir(id))) return {};
  HELIUM_TRY(disk.sync_dir(timeline_dir(id).parent_path()));
  return remove_creation_marker(id);
}

Status Safekeeper::remove_creation_marker(const TenantTimelineId& id) {
  Disk& disk = *options_.environment.disk;
  if (!disk.exists(creation_marker_path(id))) return {};
  HELIUM_TRY(disk.remove_file(creation_marker_path(id)));
  return disk.sync_dir(creation_marker_path(id).parent_path());
}

void Safekeeper::remove_files(const TenantTimelineId& id) {
  Disk& disk = *options_.environment.disk;
  // Remove the control file first, so that the remaining files cannot be loaded as a timeline.
  (void)disk.remove_file(timeline_dir(id) / kControlFileName);
  if (const Status removed = disk.remove_tree(timeline_dir(id)); !removed) {
    log::warn("could not remove a timeline's files, will retry at the next start",
              {{"timeline", to_string(id)}, {"error", removed.error()}});
  }
}

std::filesystem::path Safekeeper::timeline_dir(const TenantTimelineId& id) const {
  return options_.datadir / to_string(id.tenant) / to_string(id.timeline);
}

std::filesystem::path Safekeeper::tombstone_path(const TenantTimelineId& id) const {
  std::filesystem::path path = timeline_dir(id);
  path += ".deleted";
  return path;
}

std::filesystem::path Safekeeper::creation_marker_path(const TenantTimelineId& id) const {
  std::filesystem::path path = timeline_dir(id);
  path += kCreationMarkerSuffix;
  return path;
}

void Safekeeper::register_timeline(const std::shared_ptr<Timeline>& timeline) {
  timeline->listeners().set_hooks({.on_housekeeping_needed =
                                       [this] {
                                         const MutexLock lock(work_mutex_);
                                         housekeeping_requested_ = true;
                                         work_cv_.notify_all();
                                       },
                                   .on_progress = [this, id = timeline->id()] { on_timeline_changed(id); }});
  timelines_[timeline->id()] = {.timeline = timeline, .load_error = {}};
  activity_.add(timeline->id(), now());
  if (broker_) broker_->subscribe(timeline->id());
}

Status Safekeeper::create_timeline(const ControlFile& initial) {
  const TenantTimelineId id = initial.id;
  {
    MutexLock lock(mutex_);
    if (options_.environment.disk->exists(tombstone_path(id))) {
      return fail(
          ErrorCode::kExists,
          fmt::format("timeline {} was deleted on this safekeeper, and its id cannot be reused", to_string(id)));
    }
    if (const auto found = timelines_.find(id); found != timelines_.end()) {
      if (!found->second.timeline) return fail(found->second.load_error);
      if (has_same_parameters(found->second.timeline->constants(), initial)) {
        // A process that was killed may have created the timeline without syncing its directory, so sync it before
        // reporting success.
        return options_.environment.disk->sync_dir(timeline_dir(id));
      }
      return fail(
          ErrorCode::kExists,
          fmt::format("timeline {} already exists with a different start_lsn, PostgreSQL version or system identifier",
                      to_string(id)));
    }
    if (!being_created_.insert(id).second) {
      return fail(ErrorCode::kUnavailable, fmt::format("timeline {} is being created", to_string(id)),
                  "Retry the request.");
    }
  }
  Result<std::shared_ptr<Timeline>> opened = fail(ErrorCode::kInternal, "");
  const Status created = create_files(initial);
  if (created) opened = Timeline::open(options_.environment, timeline_dir(id), options_.id, metrics_);

  const MutexLock lock(mutex_);
  being_created_.erase(id);
  if (!created) {
    (void)undo_creation(id);  // If this fails, the creation marker remains and the next start cleans up.
    return fail(Error(created.error()).context(fmt::format("create timeline {}", to_string(id))));
  }
  if (!opened) return fail(opened.error());
  register_timeline(*opened);
  metrics_.set_timelines(timelines_.size());
  schedule_publish(id);
  if (backup_) backup_->on_branch_created(id.tenant, initial.acceptor.start_lsn);
  log::info("timeline created", {{"timeline", to_string(id)}, {"start_lsn", initial.acceptor.start_lsn}});
  return {};
}

Status Safekeeper::leave_timeline(const TenantTimelineId& id, uint64_t generation) {
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> found, timeline(id));
  HELIUM_TRY(found->stop_unless_generation_is_newer(generation));
  return delete_timeline(id);
}

Status Safekeeper::delete_timeline(const TenantTimelineId& id) {
  std::shared_ptr<Timeline> timeline;
  {
    const MutexLock lock(mutex_);
    const auto found = timelines_.find(id);
    if (found == timelines_.end()) {
      if (options_.environment.disk->exists(tombstone_path(id))) return {};
      return fail(ErrorCode::kNotFound, fmt::format("timeline {} does not exist on this safekeeper", to_string(id)));
    }
    timeline = found->second.timeline;
    // Write the tombstone first. From then on the timeline counts as deleted, even after a crash (rule 8).
    // The file stays for ever, so it is empty and takes no disk block.
    HELIUM_TRY(options_.environment.disk->replace_file(tombstone_path(id), as_bytes("")));
    timelines_.erase(found);
    activity_.remove(id);
    if (broker_) broker_->unsubscribe(id);
    metrics_.set_timelines(timelines_.size());
  }
  if (timeline) {
    timeline->stop();
    if (backup_) backup_->remove_timeline(id);
    timeline->wait_for_file_access();  // A recovery would report the missing files as damage.
  }
  remove_files(id);
  schedule_publish(id);  // The publisher then drops the timeline's last value.
  log::info("timeline deleted", {{"timeline", to_string(id)}});
  return {};
}

Result<std::shared_ptr<Timeline>> Safekeeper::timeline(const TenantTimelineId& id) {
  std::shared_ptr<Timeline> timeline;
  {
    const MutexLock lock(mutex_);
    const auto found = timelines_.find(id);
    if (found == timelines_.end()) {
      return fail(ErrorCode::kNotFound,
                  fmt::format("timeline {} does not exist on safekeeper {}", to_string(id), options_.id));
    }
    if (!found->second.timeline) return fail(found->second.load_error);
    timeline = found->second.timeline;
  }
  if (timeline->recovered()) return timeline;
  if (const Status recovered = timeline->ensure_recovered(); !recovered) {
    if (recovered.error().code == ErrorCode::kCorrupt) {
      log::error("could not load timeline", {{"timeline", to_string(id)}, {"error", recovered.error()}});
      const MutexLock lock(mutex_);
      const auto found = timelines_.find(id);
      if (found != timelines_.end() && found->second.timeline == timeline) {
        found->second = {.timeline = nullptr, .load_error = recovered.error()};
      }
    }
    return fail(recovered.error());
  }
  schedule_publish(id);
  return timeline;
}

std::shared_ptr<Timeline> Safekeeper::find(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = timelines_.find(id);
  return found == timelines_.end() ? nullptr : found->second.timeline;
}

std::vector<Safekeeper::TimelineListing> Safekeeper::timelines() const {
  const MutexLock lock(mutex_);
  std::vector<TimelineListing> listings;
  for (const auto& [id, entry] : timelines_) listings.push_back({id, entry.timeline, entry.load_error.full_text()});
  return listings;
}

std::optional<Safekeeper::TimelineListing> Safekeeper::find_listing(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = timelines_.find(id);
  if (found == timelines_.end()) return std::nullopt;
  return TimelineListing{id, found->second.timeline, found->second.load_error.full_text()};
}

size_t Safekeeper::timeline_count() const {
  const MutexLock lock(mutex_);
  return timelines_.size();
}

std::vector<std::shared_ptr<Timeline>> Safekeeper::timelines_to_visit() const {
  std::vector<std::shared_ptr<Timeline>> found;
  for (const TenantTimelineId& id : activity_.snapshot().to_visit) {
    if (std::shared_ptr<Timeline> timeline = find(id)) found.push_back(std::move(timeline));
  }
  return found;
}

void Safekeeper::start(const HostPort& wal_address, const HostPort& http_address) {
  wal_address_ = wal_address;
  http_address_ = http_address;
  metrics_.set_positions_source([this] { return timeline_positions(); });
  if (backup_) backup_->start();
  housekeeping_thread_ = std::thread([this] { housekeeping_loop(); });
  recovery_thread_ = std::thread([this] { recovery_loop(); });
  offload_thread_ = std::thread([this] { offload_loop(); });
  if (!options_.broker) return;
  {
    const MutexLock lock(mutex_);
    broker_ =
        std::make_unique<broker::BrokerClient>(*options_.broker, std::bind_front(&Safekeeper::on_broker_message, this));
    for (const auto& [id, entry] : timelines_) broker_->subscribe(id);
  }
  publish_thread_ = std::thread([this] { publish_loop(); });
  catch_up_thread_ = std::thread([this] { catch_up_loop(); });
}

std::vector<Metrics::TimelinePositions> Safekeeper::timeline_positions() const {
  std::map<TenantTimelineId, TimelineRecoveryPoint> points;
  if (backup_) {
    for (const TimelineRecoveryPoint& point : backup_->recovery_points()) points[point.id] = point;
  }
  std::vector<Metrics::TimelinePositions> positions;
  for (const TimelineListing& listing : timelines()) {
    if (!listing.timeline || !listing.timeline->recovered()) continue;
    const TimelineView view = listing.timeline->view();
    positions.push_back({.id = listing.id,
                         .term = view.term,
                         .flush_lsn = view.flush_lsn,
                         .commit_lsn = view.commit_lsn,
                         .backup_lsn = view.backup_lsn,
                         .local_start_lsn = view.local_start_lsn,
                         .uploaded_lsn = points[listing.id].uploaded_lsn,
                         .upload_lag = points[listing.id].lag});
  }
  return positions;
}

void Safekeeper::on_broker_message(const broker::TimelineProgress& progress) {
  if (progress.safekeeper_id == options_.id) return;
  {
    const MutexLock lock(peer_contacts_mutex_);
    peer_contacts_[progress.safekeeper_id] = {now(), progress.wal_address};
  }
  activity_.on_peer_report(progress, now());
  const std::shared_ptr<Timeline> timeline = find(progress.id);
  if (!timeline || !timeline->recovered()) return;
  timeline->on_peer_progress({.safekeeper_id = progress.safekeeper_id,
                              .generation = progress.generation,
                              .filling = progress.filling,
                              .term = progress.term,
                              .log_term = progress.log_term,
                              .flush_lsn = progress.flush_lsn,
                              .commit_lsn = progress.commit_lsn});
  timeline->advance_backup_lsn(progress.backup_lsn);
  if (backup_) backup_->on_peer_upload(progress.id, progress.uploaded_lsn);
  timeline->advance_remote_consistent_lsn(progress.remote_consistent_lsn);
}

Offloader::PeerSilence Safekeeper::peer_silence() const {
  Offloader::PeerSilence ages;
  const MutexLock lock(peer_contacts_mutex_);
  for (const auto& [id, contact] : peer_contacts_)
    ages[id] = std::chrono::duration_cast<Age>(now() - contact.received_at);
  return ages;
}

std::optional<HostPort> Safekeeper::peer_wal_address(uint64_t safekeeper_id) const {
  const MutexLock lock(peer_contacts_mutex_);
  const auto contact = peer_contacts_.find(safekeeper_id);
  if (contact == peer_contacts_.end()) return std::nullopt;
  const auto address = parse_host_port(contact->second.wal_address);
  return address ? std::optional(*address) : std::nullopt;
}

void Safekeeper::catch_up_loop() {
  PeerFollower follower([this](uint64_t id) { return peer_wal_address(id); }, *options_.environment.time);
  std::set<TenantTimelineId> previous_ids;
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    work_cv_.wait_for(lock, kCatchUpInterval, [&]() REQUIRES(work_mutex_) { return stopping_; });
    lock.unlock();
    std::set<TenantTimelineId> current_ids;
    for (const std::shared_ptr<Timeline>& timeline : timelines_to_visit()) {
      current_ids.insert(timeline->id());
      if (follower.catch_up_if_lagging(*timeline)) metrics_.count_catch_up();
    }
    for (const TenantTimelineId& id : previous_ids) {
      if (!current_ids.contains(id)) follower.remove_timeline(id);
    }
    previous_ids = std::move(current_ids);
    lock.lock();
  }
}

void Safekeeper::on_timeline_changed(const TenantTimelineId& id) {
  activity_.on_change(id, now());
  schedule_publish(id);
}

void Safekeeper::schedule_publish(const TenantTimelineId& id) {
  const MutexLock lock(work_mutex_);
  if (unpublished_.insert(id).second) publish_cv_.notify_one();
}

std::set<TenantTimelineId> Safekeeper::timelines_to_republish(uint64_t round) {
  std::set<TenantTimelineId> due;
  for (const std::shared_ptr<Timeline>& timeline : timelines_to_visit()) {
    const TenantTimelineId& id = timeline->id();
    const uint32_t hash = crc32c(std::as_bytes(std::span(id.timeline.bytes)));
    const bool is_in_batch = hash % kIdleTimelineBatches == round % kIdleTimelineBatches;
    if (is_in_batch || (timeline->wal().is_open() && activity_.is_busy(id))) due.insert(id);
  }
  // One message in each round shows the peers that this safekeeper is running, even if all timelines are dormant.
  if (const std::optional<TenantTimelineId> id = activity_.next_in_rotation()) due.insert(*id);
  return due;
}

void Safekeeper::publish_loop() {
  auto last_full_round = std::chrono::steady_clock::time_point();
  uint64_t full_rounds = 0;
  PublishThrottle throttle;
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    publish_cv_.wait_until(lock, last_full_round + kRepublishInterval, [&]() REQUIRES(work_mutex_) {
      return stopping_ || !unpublished_.empty() || !throttle.is_idle();
    });
    std::set<TenantTimelineId> due = throttle.next_round(std::exchange(unpublished_, {}));
    lock.unlock();
    if (const auto time = std::chrono::steady_clock::now(); time - last_full_round >= kRepublishInterval) {
      last_full_round = time;
      due.merge(timelines_to_republish(++full_rounds));
    }
    for (const TenantTimelineId& id : due) {
      if (const std::shared_ptr<Timeline> timeline = find(id); !timeline)
        broker_->forget(id, options_.id);
      else if (timeline->recovered())
        publish(id, *timeline);
    }
    lock.lock();
    work_cv_.wait_for(lock, kPublishInterval, [&]() REQUIRES(work_mutex_) { return stopping_; });
  }
}

void Safekeeper::publish(const TenantTimelineId& id, const Timeline& timeline) {
  const TimelineView view = timeline.view();
  broker_->publish({.id = id,
                    .safekeeper_id = options_.id,
                    .wal_address = to_string(wal_address_),
                    .http_address = to_string(http_address_),
                    .generation = view.membership.generation,
                    .term = view.term,
                    .log_term = view.log_term,
                    .flush_lsn = view.flush_lsn,
                    .commit_lsn = view.commit_lsn,
                    .timeline_start_lsn = view.start_lsn,
                    .backup_lsn = view.backup_lsn,
                    .remote_consistent_lsn = view.remote_consistent_lsn,
                    .filling = view.filling,
                    .uploaded_lsn = backup_ ? backup_->uploaded_lsn(id) : Lsn()});
}

void Safekeeper::housekeeping_loop() {
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    work_cv_.wait_for(lock, kHousekeepingInterval,
                      [&]() REQUIRES(work_mutex_) { return stopping_ || housekeeping_requested_; });
    housekeeping_requested_ = false;
    lock.unlock();
    run_housekeeping();
    lock.lock();
  }
}

size_t Safekeeper::run_housekeeping() {
  // If the object store has lost objects, the WAL of dormant timelines must be uploaded again too.
  if (backup_ && backup_->take_store_loss()) activity_.visit_all_again();
  const TimeSource::TimePoint began_at = now();
  const ActivityTable::Snapshot activity = activity_.snapshot();
  Metrics::ResidencyStats residencies;
  residencies.evicted = activity.dormant_count;
  std::map<TenantId, uint64_t> lags, disks;
  for (const TenantTimelineId& id : activity.to_visit) {
    const std::shared_ptr<Timeline> timeline = find(id);
    if (!timeline) {
      const MutexLock lock(mutex_);
      if (timelines_.contains(id)) ++residencies.broken;  // Otherwise it was just deleted.
      continue;
    }
    const bool is_saved = timeline->wal().run_housekeeping();
    const RetentionInputs inputs = timeline->retention_inputs();
    const uint64_t local_bytes_before = residencies.local_wal_bytes;
    add_to_residency_stats(inputs, residencies);
    disks[id.tenant] += residencies.local_wal_bytes - local_bytes_before;
    if (!timeline->recovered()) continue;
    if (backup_) backup_->observe(timeline, inputs);
    const ActivityTable::Visit visit{.began_at = began_at,
                                     .view = timeline->view(),
                                     .has_writers = inputs.has_writers,
                                     .has_unsaved_state = !is_saved || (backup_ && backup_->has_backlog(id))};
    const uint64_t lag = lag_bytes(visit.view, visit.view.flush_lsn);
    lags[id.tenant] += lag_limit_bytes() > 0 ? std::min(lag, lag_limit_bytes()) : lag;
    // A timeline is published when it becomes dormant, because its batch may not have been due since the start.
    if (activity_.on_visit(id, visit)) schedule_publish(id);
  }
  metrics_.set_residency_stats(residencies);
  tenant_lags_.update(lags);
  tenant_disks_.update(disks);
  if (backup_) {
    backup_->on_all_observed(began_at);
    metrics_.set_recovery_point(backup_->max_lag(&activity.to_visit), !backup_->fence_reason().empty());
  }
  return activity.to_visit.size();
}

bool Safekeeper::observe_timelines() {
  bool is_complete = true;
  if (!backup_) return is_complete;
  for (const std::shared_ptr<Timeline>& timeline : timelines_to_visit()) {
    if (timeline->recovered())
      backup_->observe(timeline, timeline->retention_inputs());
    else
      is_complete = false;
  }
  return is_complete;
}

void Safekeeper::recovery_loop() {
  for (const TimelineListing& listing : timelines()) {
    {
      const MutexLock lock(work_mutex_);
      if (stopping_) return;
    }
    if (!listing.timeline || listing.timeline->recovered()) continue;
    const auto recovered = timeline(listing.id);
    if (!recovered && recovered.error().code != ErrorCode::kCorrupt && !listing.timeline->stopping() &&
        find(listing.id)) {
      log::warn("could not recover a timeline, will retry on first use",
                {{"timeline", to_string(listing.id)}, {"error", recovered.error()}});
    }
  }
}

void Safekeeper::offload_loop() {
  Offloader offloader(
      {.safekeeper_id = options_.id, .keep_bytes = options_.keep_wal_bytes, .idle_after = options_.evict_idle_after},
      *options_.environment.time, metrics_);
  std::set<TenantTimelineId> previous_ids;
  bool has_more_work = false;
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    if (!has_more_work) work_cv_.wait_for(lock, kOffloadInterval, [&]() REQUIRES(work_mutex_) { return stopping_; });
    has_more_work = false;
    if (stopping_) return;
    lock.unlock();
    std::set<TenantTimelineId> current_ids;
    for (const std::shared_ptr<Timeline>& timeline : timelines_to_visit()) {
      current_ids.insert(timeline->id());
      has_more_work = offloader.run_round(*timeline, peer_silence()) || has_more_work;
    }
    for (const TenantTimelineId& id : previous_ids) {
      if (!current_ids.contains(id)) offloader.remove_timeline(id);
    }
    previous_ids = std::move(current_ids);
    lock.lock();
  }
}

void Safekeeper::stop() {
  {
    const MutexLock lock(work_mutex_);
    if (stopping_) return;
    stopping_ = true;
    publish_cv_.notify_one();
    work_cv_.notify_all();
  }
  metrics_.set_positions_source(nullptr);
  for (const TimelineListing& listing : timelines()) {
    if (listing.timeline) listing.timeline->stop();
  }
  if (publish_thread_.joinable()) publish_thread_.join();
  if (housekeeping_thread_.joinable()) housekeeping_thread_.join();
  if (recovery_thread_.joinable()) recovery_thread_.join();
  if (offload_thread_.joinable()) offload_thread_.join();
  if (catch_up_thread_.joinable()) catch_up_thread_.join();
  if (broker_) broker_->stop();
}

}  // namespace helium::safekeeper
