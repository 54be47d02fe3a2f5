#include "pageserver/layer/store.h"

#include <cstdlib>
#include <ctime>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/store_impl.h"
#include "pageserver/layer/files/version_cache.h"

namespace helium::layer {
namespace fs = std::filesystem;

StoreOptions StoreOptions::defaults() {
  StoreOptions options;
  const auto from_environment = [](const char* name) {
    const char* text = std::getenv(name);
    return text != nullptr ? std::strtoull(text, nullptr, 10) : 0;
  };
  if (const uint64_t bytes = from_environment("HELIUM_LAYER_FREEZE_BYTES")) options.freeze_bytes = bytes;
  if (const uint64_t bytes = from_environment("HELIUM_LAYER_COLUMN_BYTES")) {
    options.limits.job_bytes = options.limits.job_bytes / options.limits.column_bytes * bytes;
    options.limits.column_bytes = bytes;
  }
  options.cache = BlockCache::process_wide();
  static const auto versions = std::make_shared<VersionCache>(64 << 20);
  options.versions = versions;
  options.disk = real_disk();
  options.budget = std::make_shared<DiskBudget>();
  options.counters = std::make_shared<StoreCounters>();
  options.clock = [] { return UnixSeconds{std::time(nullptr)}; };
  options.random = random_u64;
  options.scheduler = Scheduler::process_wide();
  return options;
}

Result<std::shared_ptr<TimelineStore>> TimelineStore::create(const fs::path& dir, CreateOptions create) {
  Disk& disk = *create.store.disk;
  if (!create.start_lsn.is_valid()) return fail(ErrorCode::kInvalid, "create timeline: start_lsn is 0");
  if (disk.exists(dir / "index"))
    return fail(ErrorCode::kExists, "create timeline in '" + dir.string() + "': there is one already");
  TimelineIndex index;
  index.timeline_id = create.timeline_id;
  index.start_lsn = index.disk_consistent_lsn = create.start_lsn;
  index.metadata = std::move(create.metadata);
  if (create.store.remote) index.version.generation = create.store.remote->generation();
  if (create.ancestor) {
    if (create.ancestor_lsn != create.start_lsn)
      return fail(ErrorCode::kInvalid, "create timeline: start_lsn of a branch is its ancestor_lsn");
    index.ancestor = TimelineIndex::Ancestor{create.ancestor->timeline_id(), create.ancestor_lsn};
    HELIUM_TRY(create.ancestor->hold(index.timeline_id, create.ancestor_lsn));
  }
  // The index is written last, because the directory is not a timeline without it.
  HELIUM_TRY(disk.make_folder(dir));
  HELIUM_TRY(disk.make_folder(dir / "layers"));
  HELIUM_TRY(disk.replace_file(dir / "index", encode_timeline_index(index)));
  return open(dir, [&](const TimelineId&) { return create.ancestor; }, std::move(create.store));
}

Result<std::shared_ptr<TimelineStore>> TimelineStore::open(const fs::path& dir, const AncestorResolver& resolve,
                                                           StoreOptions options) {
  HELIUM_ASSIGN(TimelineIndex index, read_index(*options.disk, dir));
  std::shared_ptr<TimelineStore> ancestor;
  if (index.ancestor) {
    HELIUM_ASSIGN(ancestor, resolve(index.ancestor->id));
    CHECK(ancestor != nullptr);
    if (ancestor->timeline_id() != index.ancestor->id) {
      return fail(ErrorCode::kInvalid, "open timeline '" + dir.string() + "': resolved to another ancestor");
    }
    HELIUM_TRY(ancestor->hold(index.timeline_id, index.ancestor->lsn));
  }
  HELIUM_ASSIGN(auto state, StoreState::open(dir, options, std::move(index)));
  return std::make_shared<StoreImpl>(std::move(options), std::move(state),
                                     std::static_pointer_cast<StoreImpl>(std::move(ancestor)));
}

StoreImpl::StoreImpl(StoreOptions options, std::unique_ptr<StoreState> state, std::shared_ptr<StoreImpl> ancestor)
    : options_(std::move(options)),
      state_(std::move(state)),
      timeline_id_(index()->timeline_id),
      start_lsn_(index()->start_lsn),
      first_lsn_(index()->first_lsn()),
      birth_lsn_(index()->birth_lsn()),
      ancestor_(std::move(ancestor)),
      source_(find_source()),
      history_(*state_),
      uploader_(*state_, options_, stopping_),
      last_write_lsn_(disk_consistent_lsn()),
      frozen_lsn_(last_write_lsn_),
      metadata_queued_(metadata()),
      compactor_(*this, *state_, options_, stopping_),
      flush_task_(options_.scheduler ? &options_.scheduler->flushes : nullptr, timeline_id_, [this] { return flush_step(); }),
      job_task_(options_.scheduler ? &options_.scheduler->jobs : nullptr, timeline_id_, [this] { return job_step(); }),
      upload_task_(options_.scheduler && options_.remote ? &options_.scheduler->uploads : nullptr, timeline_id_,
                   [this] { return upload_step(); }) {
  state_->on_published = [this] {
    for (Task* task : {&flush_task_, &job_task_, &upload_task_}) task->wake();
  };
}

// Returns the nearest ancestor that has data at or before our branch point. A branch has its own versions only after
// its start LSN. At its start LSN it may have images, which save reads from going to older ancestors.
const StoreImpl* StoreImpl::find_source() const {
  const auto has_something = [&](const StoreImpl& store) {
    if (!store.ancestor_ || store.start_lsn_ < start_lsn_) return true;
    return std::ranges::any_of(store.index()->layout.columns,
                               [&](const Column& column) { return !entries_for(column.stack, start_lsn_).empty(); });
  };
  const StoreImpl* source = ancestor_.get();
  while (source != nullptr && !has_something(*source)) source = source->source_;
  return source;
}

StoreImpl::~StoreImpl() { stop(); }

void StoreImpl::stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
  }
  for (Task* task : {&flush_task_, &job_task_, &upload_task_}) task->end();
  // Also wait for flushes, jobs and uploads that callers run on their own threads.
  for (Mutex* busy : {&flush_mutex_, &job_mutex_}) const MutexLock lock(*busy);
  uploader_.wait();
  state_->close();
}

// --- jobs and history ---

void StoreImpl::set_interpreter(const Interpreter* interpreter) {
  interpreter_ = interpreter;
  if (state_->map()->files.size() > 1) job_task_.wake();
}

Result<MutexLock> StoreImpl::turn_for_job() {
  ++wanting_turn_;
  MutexLock lock(job_mutex_);
  --wanting_turn_;
  if (stopping_) return fail(ErrorCode::kCanceled, "the timeline is closed");
  if (interpreter_ == nullptr || !interpreter_.load()->is_ready()) {
    return fail(ErrorCode::kUnavailable,
                "timeline " + to_string(timeline_id_) + " waits for its ancestor to come to the branch point");
  }
  return lock;
}

Result<bool> StoreImpl::run_job(const JobOrder& order) {
  HELIUM_ASSIGN(const auto turn, turn_for_job());
  if (compactor_.step(*interpreter_, order, deep_reads_)) return true;
  HELIUM_TRY(compactor_.take_trouble());
  return false;
}

Result<NextStep> StoreImpl::job_step() {
  if (interpreter_ == nullptr) return NextStep::kWhenWoken;
  if (wanting_turn_ > 0 || !interpreter_.load()->is_ready()) return NextStep::kLater;
  HELIUM_ASSIGN(const auto turn, turn_for_job());
  if (compactor_.step(*interpreter_, {}, deep_reads_)) return NextStep::kAtOnce;
  return compactor_.has_trouble() ? NextStep::kLater : NextStep::kWhenWoken;
}

// A branch point that was rounded down may be in the inherited history. In that case an ancestor holds it.
Status StoreImpl::hold(const TimelineId& branch, Lsn lsn) {
  StoreImpl* owner = this;
  while (owner->ancestor_ && lsn < owner->start_lsn_) owner = owner->ancestor_.get();
  return owner->history_.hold(branch, lsn);
}

void StoreImpl::release(const TimelineId& branch) {
  for (StoreImpl* store = this; store != nullptr; store = store->ancestor_.get()) store->history_.release(branch);
}

Status StoreImpl::correct_samples() {
  const UnixSeconds now = options_.clock();
  if (const auto known = index(); known->samples.empty() || known->samples.back().time <= now) return {};
  return state_->publish([&](TimelineIndex& index) {
    for (LsnAndTime& sample : index.samples) sample.time = std::min(sample.time, now);
  });
}

Status StoreImpl::forget_before(Lsn cutoff_lsn, UnixSeconds now) {
  HELIUM_ASSIGN(const auto turn, turn_for_job());
  if (index()->is_archived()) return {};
  return history_.forget_before(cutoff_lsn, now, *interpreter_);
}

Status StoreImpl::lease(LsnAndTime lease) {
  HELIUM_TRY(history_.lease(lease));
  return upload();
}

// --- the object store ---

void StoreImpl::begin_uploads(const RemoteObjects& there, UnixSeconds remove_from) {
  uploader_.begin(there, remove_from);
  if (uploader_.has_work()) upload_task_.wake();
}

Status StoreImpl::upload() {
  if (!options_.remote) return {};
  Status done = uploader_.upload();
  if (done) done = uploader_.remove_unnamed();
  if (!done) ++options_.counters->upload_errors;
  return done;
}

Result<NextStep> StoreImpl::upload_step() {
  if (!uploader_.has_work()) return NextStep::kWhenWoken;
  if (Status done = upload(); !done && done.error().code != ErrorCode::kFenced) return fail(std::move(done).error());
  return uploader_.has_work() ? NextStep::kLater : NextStep::kWhenWoken;
}

void StoreImpl::evict() {
  const std::shared_ptr<const LayerMap> map = state_->map();
  for (const auto& [identity, file] : map->files) file->bytes().evict();
}

Status StoreImpl::archive() {
  HELIUM_TRY(upload());  // If the object store is unavailable, this fails before anything is changed.
  {
    HELIUM_ASSIGN(const auto turn, turn_for_job());
    HELIUM_TRY(amend([](TimelineIndex& index) { index.archived_lsn = index.disk_consistent_lsn; }));
  }
  HELIUM_TRY(upload());
  evict();
  return {};
}

Status StoreImpl::unarchive() {
  HELIUM_TRY(amend([](TimelineIndex& index) { index.archived_lsn = Lsn(); }));
  const std::shared_ptr<const LayerMap> map = state_->map();
  Layout at_end = map->index.layout;
  for (Column& column : at_end.columns)
    column.stack.erase(column.stack.begin(), column.stack.end() - std::ssize(entries_for(column.stack, Lsn::max())));
  for (const LayerDesc& layer : at_end.layers()) HELIUM_TRY(map->files.at(layer.identity())->bytes().download(stopping_));
  return upload();
}

// --- properties ---

std::shared_ptr<const TimelineIndex> StoreImpl::index() const {
  const std::shared_ptr<const LayerMap> map = state_->map();
  return {map, &map->index};
}

StoreStats StoreImpl::stats() const {
  StoreStats stats;
  const std::shared_ptr<const StoreSnapshot> now = state_->snapshot();
  stats.open_bytes = now->open->memory();
  stats.frozen_layers = now->frozen.size();
  for (const auto& layer : now->frozen) stats.frozen_bytes += layer->memory();
  for (const auto& [identity, file] : now->map->files) {
    ++(file->range().is_image() ? stats.image_layers : stats.delta_layers);
    stats.layer_file_bytes += file->desc().file_size;
    if (!file->bytes().is_stored()) stats.unstored_bytes += file->desc().file_size;
    stats.resident_bytes += file->bytes().local_bytes();
  }
  const Layout& layout = now->map->index.layout;
  stats.level0_layers = layout.level0.size();
  for (const Column& column : layout.columns) {
    for (size_t i = 1; i < column.top_deltas_begin(); ++i) {
      const LayoutEntry& hidden = column.stack[i - 1];
      if (hidden.weight > 0)
        stats.history_bytes += static_cast<uint64_t>(1.0 * hidden.layer->file_size * hidden.weight / hidden.layer->weight);
    }
  }
  stats.flushes = flushes_;
  stats.flush_errors = flush_errors_;
  stats.hot_images = hot_images_;
  stats.layers_visited = layers_visited_;
  stats.filter_skips = filter_skips_;
  return stats;
}

}  // namespace helium::layer
