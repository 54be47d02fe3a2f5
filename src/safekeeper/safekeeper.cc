#include "safekeeper/safekeeper.h"

#include <fmt/format.h>

#include <chrono>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/pg/constants.h"
#include "safekeeper/timeline/news_pace.h"
#include "safekeeper/timeline/peer_follower.h"

namespace helium::safekeeper {
namespace {

constexpr auto kPublishInterval = std::chrono::milliseconds(50);  // Minimum time between publishing rounds.
constexpr auto kPublishAllInterval = std::chrono::seconds(1);     // Every open timeline is published this often.
constexpr size_t kPublishClosedParts = 60;  // Each such round also publishes one in this many closed timelines.
constexpr auto kHousekeepInterval = std::chrono::seconds(1);
constexpr auto kOffloadInterval = std::chrono::seconds(1);
constexpr auto kFollowInterval = std::chrono::seconds(1);
constexpr const char* kIdFile = "safekeeper.id";
constexpr std::string_view kCreationMark = ".creating";

bool same_facts(const TimelineConstants& a, const ControlFile& b) {
  return a.pg_version == b.pg_version && a.system_id == b.system_id && a.start_lsn == b.acceptor.start_lsn;
}

void count(const RetentionInputs& known, Metrics::Residencies& total) {
  switch (known.residency) {
    case Residency::kRecovering: ++total.recovering; break;
    case Residency::kOpen: ++total.open; break;
    case Residency::kClosed: ++total.closed; break;
    case Residency::kEvicted: ++total.evicted; return;
  }
  const uint64_t first = pg::wal_segment_number(known.local_start_lsn);
  total.local_wal_bytes += (pg::wal_segment_number(known.flush_lsn) + 1 - first) * pg::kWalSegmentSize;
  const Lsn backup = std::max(known.backup_lsn, backup_start(known.start_lsn));
  if (known.commit_lsn > backup) total.not_offloaded_bytes += known.commit_lsn - backup;
}

}  // namespace

Result<std::unique_ptr<Safekeeper>> Safekeeper::open(Options options) {
  std::unique_ptr<Safekeeper> safekeeper(new Safekeeper(std::move(options)));
  HELIUM_TRY(safekeeper->recover());
  return safekeeper;
}

Safekeeper::~Safekeeper() {
  stop();
  // Destroy the timelines before our other members, because they save their positions and call our hooks.
  timelines_.clear();
}

Status Safekeeper::recover() {
  Disk& disk = *options_.environment.disk;
  HELIUM_TRY(disk.make_folders(options_.datadir));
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
    HELIUM_ASSIGN(const std::vector<std::string> there, disk.list_folders(options_.datadir));
    for (const std::string& name : there) {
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
  lock_ = std::move(*lock);
  // A killed process may have left directory entries that are not durable yet.
  HELIUM_TRY(disk.sync_folder(options_.datadir));
  HELIUM_ASSIGN(const std::vector<std::string> folders, disk.list_folders(options_.datadir));
  for (const std::string& name : folders) {
    const Result<TenantId> tenant = parse_tenant_id(name);
    if (tenant) HELIUM_TRY(recover_tenant(options_.datadir / name, *tenant));
  }
  const MutexLock timelines_lock(mutex_);
  metrics_.set_timelines(timelines_.size());
  return {};
}

Status Safekeeper::recover_tenant(const std::filesystem::path& folder, TenantId tenant) {
  Disk& disk = *options_.environment.disk;
  HELIUM_TRY(disk.sync_folder(folder));
  HELIUM_TRY(end_creations(folder, tenant));
  HELIUM_ASSIGN(const std::vector<std::string> folders, disk.list_folders(folder));
  for (const std::string& name : folders) {
    const Result<TimelineId> timeline_id = parse_timeline_id(name);
    if (!timeline_id) continue;
    const TenantTimelineId id{tenant, *timeline_id};
    if (disk.exists(tombstone_of(id))) {  // The deletion was interrupted.
      remove_files(id);
      continue;
    }
    Result<std::shared_ptr<Timeline>> opened =
        Timeline::load(options_.environment, folder / name, options_.id, metrics_);
    const MutexLock lock(mutex_);
    if (opened) {
      adopt(*opened);
      continue;
    }
    Error error = std::move(opened).error();
    // The control file was lost. Never recreate it (rule 8), and leave the other files untouched.
    if (error.code == ErrorCode::kNotFound) {
      error = {.code = ErrorCode::kCorrupt,
               .message = fmt::format("control file '{}' is missing", (folder / name / kControlFileName).string()),
               .hint = "Delete the timeline on this safekeeper and replace this member "
                       "(docs/operations/safekeepers.md)."};
    }
    log::error("could not load timeline", {{"timeline", to_string(id)}, {"error", error}});
    timelines_[id] = {.timeline = nullptr, .broken = std::move(error)};
  }
  return {};
}

// Cleans up creations that were interrupted. One without a control file was never acknowledged, so it is undone.
Status Safekeeper::end_creations(const std::filesystem::path& folder, TenantId tenant) {
  Disk& disk = *options_.environment.disk;
  HELIUM_ASSIGN(const std::vector<Disk::Entry> files, disk.list_folder(folder));
  for (const Disk::Entry& file : files) {
    if (!file.name.ends_with(kCreationMark)) continue;
    const auto timeline_id = parse_timeline_id(file.name.substr(0, file.name.size() - kCreationMark.size()));
    if (!timeline_id) continue;
    const TenantTimelineId id{tenant, *timeline_id};
    const Result<Bytes> control = disk.read_all(folder_of(id) / kControlFileName);
    if (!control && control.error().code == ErrorCode::kNotFound) HELIUM_TRY(undo_creation(id));
    else HELIUM_TRY(remove_creation_mark(id));
  }
  return {};
}

// The marker is durable before any other file is created, and is removed once they are all durable.
Status Safekeeper::create_files(const ControlFile& initial) {
  Disk& disk = *options_.environment.disk;
  HELIUM_TRY(disk.make_folders(folder_of(initial.id).parent_path()));
  HELIUM_TRY(disk.replace_file(creation_mark_of(initial.id), as_bytes("being created\n")));
  HELIUM_TRY(Timeline::create(options_.environment, folder_of(initial.id), initial));
  return remove_creation_mark(initial.id);
}

Status Safekeeper::undo_creation(const TenantTimelineId& id) {
  Disk& disk = *options_.environment.disk;
  remove_files(id);
  if (disk.exists(folder_of(id))) return {};  // Keep the marker, so that the next start retries.
  HELIUM_TRY(disk.sync_folder(folder_of(id).parent_path()));
  return remove_creation_mark(id);
}

Status Safekeeper::remove_creation_mark(const TenantTimelineId& id) {
  Disk& disk = *options_.environment.disk;
  if (!disk.exists(creation_mark_of(id))) return {};
  HELIUM_TRY(disk.remove_file(creation_mark_of(id)));
  return disk.sync_folder(creation_mark_of(id).parent_path());
}

void Safekeeper::remove_files(const TenantTimelineId& id) {
  Disk& disk = *options_.environment.disk;
  // Remove the control file first, so that the remaining files cannot be loaded as a timeline.
  (void)disk.remove_file(folder_of(id) / kControlFileName);
  if (const Status removed = disk.remove_tree(folder_of(id)); !removed) {
    log::warn("could not remove a timeline's files, will retry at the next start",
              {{"timeline", to_string(id)}, {"error", removed.error()}});
  }
}

std::filesystem::path Safekeeper::folder_of(const TenantTimelineId& id) const {
  return options_.datadir / to_string(id.tenant) / to_string(id.timeline);
}

std::filesystem::path Safekeeper::tombstone_of(const TenantTimelineId& id) const {
  std::filesystem::path path = folder_of(id);
  path += ".deleted";
  return path;
}

std::filesystem::path Safekeeper::creation_mark_of(const TenantTimelineId& id) const {
  std::filesystem::path path = folder_of(id);
  path += kCreationMark;
  return path;
}

void Safekeeper::adopt(const std::shared_ptr<Timeline>& timeline) {
  timeline->listeners().set_hooks({.wants_housekeeping =
                           [this] {
                             const MutexLock lock(work_mutex_);
                             housekeep_soon_ = true;
                             work_.notify_all();
                           },
                       .progressed = [this, id = timeline->id()] { note_change(id); }});
  timelines_[timeline->id()] = {.timeline = timeline, .broken = {}};
}

Status Safekeeper::create_timeline(const ControlFile& initial) {
  const TenantTimelineId id = initial.id;
  {
    MutexLock lock(mutex_);
    if (options_.environment.disk->exists(tombstone_of(id))) {
      return fail(ErrorCode::kExists, fmt::format("timeline {} was deleted on this safekeeper, and its id cannot be reused",
                                                  to_string(id)));
    }
    if (const auto found = timelines_.find(id); found != timelines_.end()) {
      if (!found->second.timeline) return fail(found->second.broken);
      if (same_facts(found->second.timeline->constants(), initial)) {
        // A killed process may have created it without a sync.
        return options_.environment.disk->sync_folder(folder_of(id));
      }
      return fail(ErrorCode::kExists, fmt::format("timeline {} already exists with a different start_lsn, PostgreSQL version or system identifier",
                                                  to_string(id)));
    }
    if (!being_created_.insert(id).second) {
      return fail(ErrorCode::kUnavailable, fmt::format("timeline {} is being created", to_string(id)),
                  "Retry the request.");
    }
  }
  Result<std::shared_ptr<Timeline>> opened = fail(ErrorCode::kInternal, "");
  const Status created = create_files(initial);
  if (created) opened = Timeline::open(options_.environment, folder_of(id), options_.id, metrics_);

  const MutexLock lock(mutex_);
  being_created_.erase(id);
  if (!created) {
    (void)undo_creation(id);  // If this fails, the marker remains.
    return fail(Error(created.error()).context(fmt::format("create timeline {}", to_string(id))));
  }
  if (!opened) return fail(opened.error());
  adopt(*opened);
  metrics_.set_timelines(timelines_.size());
  note_change(id);
  log::info("timeline created", {{"timeline", to_string(id)}, {"start_lsn", initial.acceptor.start_lsn}});
  return {};
}

Status Safekeeper::leave_timeline(const TenantTimelineId& id, uint64_t generation) {
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> leaving, timeline(id));
  HELIUM_TRY(leaving->stop_unless_later_than(generation));
  return delete_timeline(id);
}

Status Safekeeper::delete_timeline(const TenantTimelineId& id) {
  std::shared_ptr<Timeline> timeline;
  {
    const MutexLock lock(mutex_);
    const auto found = timelines_.find(id);
    if (found == timelines_.end()) {
      if (options_.environment.disk->exists(tombstone_of(id))) return {};
      return fail(ErrorCode::kNotFound, fmt::format("timeline {} does not exist on this safekeeper", to_string(id)));
    }
    timeline = found->second.timeline;
    // Write the tombstone first. From then on the timeline counts as deleted, even after a crash (rule 8).
    HELIUM_TRY(options_.environment.disk->replace_file(tombstone_of(id), as_bytes("deleted\n")));
    timelines_.erase(found);
    metrics_.set_timelines(timelines_.size());
  }
  if (timeline) {
    timeline->stop();
    // Remove this safekeeper's partial segments from the store. Finished segments stay, since other members may need
    // them.
    const Status removed = timeline->archive() ? timeline->archive()->remove_partials(options_.id, "") : Status();
    if (!removed) {
      log::warn("could not remove a deleted timeline's partial segment from the object store",
                {{"timeline", to_string(id)}, {"error", removed.error()}});
    }
  }
  remove_files(id);
  log::info("timeline deleted", {{"timeline", to_string(id)}});
  return {};
}

Result<std::shared_ptr<Timeline>> Safekeeper::timeline(const TenantTimelineId& id) {
  std::shared_ptr<Timeline> timeline;
  {
    const MutexLock lock(mutex_);
    const auto found = timelines_.find(id);
    if (found == timelines_.end()) {
      return fail(ErrorCode::kNotFound, fmt::format("timeline {} does not exist on safekeeper {}", to_string(id), options_.id));
    }
    if (!found->second.timeline) return fail(found->second.broken);
    timeline = found->second.timeline;
  }
  if (timeline->recovered()) return timeline;
  if (const Status recovered = timeline->ensure_recovered(); !recovered) {
    if (recovered.error().code == ErrorCode::kCorrupt) {
      log::error("could not load timeline", {{"timeline", to_string(id)}, {"error", recovered.error()}});
      const MutexLock lock(mutex_);
      const auto found = timelines_.find(id);
      if (found != timelines_.end() && found->second.timeline == timeline) {
        found->second = {.timeline = nullptr, .broken = recovered.error()};
      }
    }
    return fail(recovered.error());
  }
  note_change(id);
  return timeline;
}

std::shared_ptr<Timeline> Safekeeper::find(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = timelines_.find(id);
  return found == timelines_.end() ? nullptr : found->second.timeline;
}

std::vector<Safekeeper::Listed> Safekeeper::timelines() const {
  const MutexLock lock(mutex_);
  std::vector<Listed> all;
  for (const auto& [id, entry] : timelines_) all.push_back({id, entry.timeline, entry.broken.full_text()});
  return all;
}

void Safekeeper::start(const HostPort& wal_address, const HostPort& http_address) {
  wal_address_ = wal_address;
  http_address_ = http_address;
  metrics_.set_positions_source([this] {
    std::vector<Metrics::TimelinePositions> all;
    for (const Listed& listed : timelines()) {
      if (!listed.timeline || !listed.timeline->recovered()) continue;
      const TimelineView view = listed.timeline->view();
      all.push_back({.id = listed.id,
                     .term = view.term,
                     .flush_lsn = view.flush_lsn,
                     .commit_lsn = view.commit_lsn,
                     .backup_lsn = view.backup_lsn,
                     .local_start_lsn = view.local_start_lsn});
    }
    return all;
  });
  housekeeper_ = std::thread([this] { housekeep_loop(); });
  recoverer_ = std::thread([this] { recover_loop(); });
  offloader_thread_ = std::thread([this] { offload_loop(); });
  if (!options_.broker) return;
  broker_ = std::make_unique<broker::BrokerClient>(*options_.broker);
  broker_->subscribe(std::nullopt, [this](const broker::TimelineProgress& progress) { on_progress(progress); });
  publisher_ = std::thread([this] { publish_loop(); });
  follower_ = std::thread([this] { follow_loop(); });
}

void Safekeeper::on_progress(const broker::TimelineProgress& progress) {
  if (progress.safekeeper_id == options_.id) return;
  {
    const MutexLock lock(heard_mutex_);
    heard_[progress.safekeeper_id] = {options_.environment.time->now(), progress.wal_address};
  }
  const std::shared_ptr<Timeline> timeline = find(progress.id);
  if (!timeline || !timeline->recovered()) return;
  timeline->on_peer({.safekeeper_id = progress.safekeeper_id,
                     .generation = progress.generation,
                     .filling = progress.filling,
                     .term = progress.term,
                     .log_term = progress.log_term,
                     .flush_lsn = progress.flush_lsn,
                     .commit_lsn = progress.commit_lsn});
  timeline->note_backup(progress.backup_lsn);
  timeline->note_remote_consistent(progress.remote_consistent_lsn);
}

Offloader::Silence Safekeeper::silence() const {
  const auto now = options_.environment.time->now();
  Offloader::Silence silence;
  const MutexLock lock(heard_mutex_);
  for (const auto& [id, heard] : heard_) silence[id] = std::chrono::duration_cast<Age>(now - heard.at);
  return silence;
}

std::optional<HostPort> Safekeeper::address_of(uint64_t safekeeper_id) const {
  const MutexLock lock(heard_mutex_);
  const auto heard = heard_.find(safekeeper_id);
  if (heard == heard_.end()) return std::nullopt;
  const auto address = parse_host_port(heard->second.wal_address);
  return address ? std::optional(*address) : std::nullopt;
}

void Safekeeper::follow_loop() {
  PeerFollower follower([this](uint64_t id) { return address_of(id); }, *options_.environment.time);
  std::set<TenantTimelineId> known;
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    work_.wait_for(lock, kFollowInterval, [&]() REQUIRES(work_mutex_) { return stopping_; });
    lock.unlock();
    std::set<TenantTimelineId> seen;
    for (const Listed& listed : timelines()) {
      if (!listed.timeline) continue;
      seen.insert(listed.id);
      if (follower.round(*listed.timeline)) metrics_.count_catch_up();
    }
    for (const TenantTimelineId& id : known) {
      if (!seen.contains(id)) follower.forget(id);
    }
    known = std::move(seen);
    lock.lock();
  }
}

void Safekeeper::note_change(const TenantTimelineId& id) {
  const MutexLock lock(work_mutex_);
  if (changed_.insert(id).second) news_.notify_one();
}

void Safekeeper::publish_loop() {
  auto last_all = std::chrono::steady_clock::time_point();
  size_t part = 0;
  NewsPace pace;
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    news_.wait_until(lock, last_all + kPublishAllInterval,
                     [&]() REQUIRES(work_mutex_) { return stopping_ || !changed_.empty() || !pace.is_idle(); });
    const std::set<TenantTimelineId> changed = pace.round(std::exchange(changed_, {}));
    lock.unlock();
    const auto now = std::chrono::steady_clock::now();
    const bool all = now - last_all >= kPublishAllInterval;
    if (all) {
      last_all = now;
      part = (part + 1) % kPublishClosedParts;
    }
    size_t number = 0;
    for (const Listed& listed : all || !changed.empty() ? timelines() : std::vector<Listed>()) {
      ++number;
      if (!listed.timeline || !listed.timeline->recovered()) continue;
      // Closed timelines do not change, so they are published less often. The broker client resends them by itself
      // after a reconnect.
      const bool due = all && (listed.timeline->wal().is_open() || number % kPublishClosedParts == part || number == 1);
      if (due || changed.contains(listed.id)) publish(listed.id, *listed.timeline);
    }
    lock.lock();
    work_.wait_for(lock, kPublishInterval, [&]() REQUIRES(work_mutex_) { return stopping_; });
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
                    .filling = view.filling});
}

void Safekeeper::housekeep_loop() {
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    work_.wait_for(lock, kHousekeepInterval, [&]() REQUIRES(work_mutex_) { return stopping_ || housekeep_soon_; });
    housekeep_soon_ = false;
    lock.unlock();
    Metrics::Residencies residencies;
    for (const Listed& listed : timelines()) {
      if (!listed.timeline) {
        ++residencies.broken;
        continue;
      }
      listed.timeline->wal().housekeep();
      count(listed.timeline->retention(), residencies);
    }
    metrics_.set_residencies(residencies);
    lock.lock();
  }
}

void Safekeeper::recover_loop() {
  for (const Listed& listed : timelines()) {
    {
      const MutexLock lock(work_mutex_);
      if (stopping_) return;
    }
    if (!listed.timeline || listed.timeline->recovered()) continue;
    if (const auto recovered = timeline(listed.id); !recovered && recovered.error().code != ErrorCode::kCorrupt) {
      log::warn("could not recover a timeline, will retry on first use", {{"timeline", to_string(listed.id)},
                                                                       {"error", recovered.error()}});
    }
  }
}

void Safekeeper::offload_loop() {
  Offloader offloader({.safekeeper_id = options_.id,
                       .keep_bytes = options_.keep_wal_bytes,
                       .idle_after = options_.evict_idle_after},
                      *options_.environment.time, metrics_);
  std::set<TenantTimelineId> known;
  bool more = false;
  MutexLock lock(work_mutex_);
  while (!stopping_) {
    if (!more) work_.wait_for(lock, kOffloadInterval, [&]() REQUIRES(work_mutex_) { return stopping_; });
    more = false;
    if (stopping_) return;
    lock.unlock();
    std::set<TenantTimelineId> seen;
    for (const Listed& listed : timelines()) {
      if (!listed.timeline) continue;
      seen.insert(listed.id);
      more = offloader.round(*listed.timeline, silence()) || more;
    }
    for (const TenantTimelineId& id : known) {
      if (!seen.contains(id)) offloader.forget(id);
    }
    known = std::move(seen);
    lock.lock();
  }
}

void Safekeeper::stop() {
  {
    const MutexLock lock(work_mutex_);
    if (stopping_) return;
    stopping_ = true;
    news_.notify_one();
    work_.notify_all();
  }
  metrics_.set_positions_source(nullptr);
  for (const Listed& listed : timelines()) {
    if (listed.timeline) listed.timeline->stop();
  }
  if (publisher_.joinable()) publisher_.join();
  if (housekeeper_.joinable()) housekeeper_.join();
  if (recoverer_.joinable()) recoverer_.join();
  if (offloader_thread_.joinable()) offloader_thread_.join();
  if (follower_.joinable()) follower_.join();
  broker_.reset();
}

}  // namespace helium::safekeeper
