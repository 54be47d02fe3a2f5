#include "pageserver/layer/remote/remote_timeline.h"

namespace helium::layer {

RemoteTimeline::RemoteTimeline(StoreState& state, const StoreOptions& options, const std::atomic<bool>& stopping,
                               Compactor& compactor)
    : state_(state),
      options_(options),
      stopping_(stopping),
      compactor_(compactor),
      uploader_(state, options, stopping),
      upload_task_(options.scheduler && options.remote ? &options.scheduler->uploads : nullptr,
                   state.map()->index.timeline_id, [this] { return upload_step(); }) {}

void RemoteTimeline::stop() {
  upload_task_.end();
  uploader_.wait();  // waits for an upload that a caller runs on its own thread
}

Lsn RemoteTimeline::remote_consistent_lsn() const {
  return options_.remote ? uploader_.confirmed_lsn() : state_.map()->index.disk_consistent_lsn;
}

Lsn RemoteTimeline::uploaded_lsn() const {
  return options_.remote ? uploader_.uploaded_lsn() : state_.map()->index.disk_consistent_lsn;
}

void RemoteTimeline::begin_uploads(const RemoteObjects& there, UnixSeconds remove_from) {
  uploader_.begin(there, remove_from);
  if (uploader_.has_work()) upload_task_.wake();
}

Status RemoteTimeline::upload() {
  if (!options_.remote) return {};
  Status done = uploader_.upload();
  if (done) done = uploader_.remove_unnamed();
  if (!done) ++options_.counters->upload_errors;
  return done;
}

Result<NextStep> RemoteTimeline::upload_step() {
  if (!uploader_.has_work()) return NextStep::kWhenWoken;
  if (Status done = upload(); !done && done.error().code != ErrorCode::kFenced) return fail(std::move(done).error());
  return uploader_.has_work() ? NextStep::kLater : NextStep::kWhenWoken;
}

void RemoteTimeline::evict() {
  const std::shared_ptr<const LayerMap> map = state_.map();
  for (const auto& [identity, file] : map->files) file->bytes().evict();
}

Status RemoteTimeline::archive() {
  HELIUM_TRY(upload());  // If the object store is unavailable, this fails before anything is changed.
  HELIUM_TRY(compactor_.with_jobs_paused([&](const Interpreter&) {
    return state_.publish([](TimelineIndex& index) { index.archived_lsn = index.disk_consistent_lsn; });
  }));
  HELIUM_TRY(upload());
  evict();
  return {};
}

Status RemoteTimeline::unarchive() {
  HELIUM_TRY(state_.publish([](TimelineIndex& index) { index.archived_lsn = Lsn(); }));
  const std::shared_ptr<const LayerMap> map = state_.map();
  Layout at_end = map->index.layout;
  for (Column& column : at_end.columns)
    column.stack.erase(column.stack.begin(), column.stack.end() - std::ssize(entries_for(column.stack, Lsn::max())));
  for (const LayerDesc& layer : at_end.layers()) HELIUM_TRY(map->files.at(layer.identity())->bytes().download(stopping_));
  return upload();
}

}  // namespace helium::layer
