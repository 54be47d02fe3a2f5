#include "pageserver/tenant/imports.h"

#include <algorithm>

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "pageserver/server/api_support.h"
#include "pageserver/ingest/cluster_image.h"

namespace helium::pageserver {
namespace {

constexpr int kMaxConcurrentImports = 4;  // Each import holds the pages of one key partition in memory.

Error unknown_import(const TenantTimelineId& id) {
  return {ErrorCode::kNotFound,
          fmt::format("no import of timeline {} was started since the pageserver started", id.timeline)};
}

json describe_import(const Imports::State& state) {
  json response = {{"state", !state.outcome   ? "running"
                             : *state.outcome ? "done"
                                              : "failed"},
                   {"done_bytes", state.done_bytes},
                   {"all_bytes", state.total_bytes}};
  if (state.outcome && !*state.outcome) response["error"] = state.outcome->error().full_text();
  return response;
}

}  // namespace

struct Imports::Import {
  ImageProgress progress;
  Status outcome;  // Only the import thread may access this until has_ended is set.
  std::atomic<bool> has_ended{false};
  std::thread thread;

  ~Import() {
    progress.canceled = true;
    if (thread.joinable()) thread.join();
  }
};

Status Imports::start(const TenantTimelineId& id) {
  HELIUM_ASSIGN(const auto tenant, tenants_.tenant(id.tenant));
  const MutexLock lock(mutex_);
  if (is_stopped_) return fail(ErrorCode::kUnavailable, "the pageserver is stopping");
  if (imports_.contains(id))
    return fail(ErrorCode::kExists, fmt::format("an import of timeline {} was already started", id.timeline));
  if (std::ranges::count_if(imports_, [](const auto& each) { return !each.second->has_ended; }) >=
      kMaxConcurrentImports)
    return fail(ErrorCode::kUnavailable, fmt::format("too many imports: {} are already running", kMaxConcurrentImports),
                "Try again later.");
  auto added = std::make_shared<Import>();
  NewTimeline request;
  request.id = id.timeline;
  request.import_from =
      tenants_.options().data_dir / "imports" / fmt::format("{}-{}", id.tenant, id.timeline) / "pgdata";
  request.progress = &added->progress;
  const auto work = [tenant, request, self = added.get()] {
    self->outcome = tenant->import_timeline(request);
    self->has_ended = true;
  };
  HELIUM_ASSIGN(added->thread, start_thread(work));
  imports_[id] = std::move(added);
  return {};
}

Result<Imports::State> Imports::state(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  if (!imports_.contains(id)) return fail(unknown_import(id));
  const Import& found = *imports_.at(id);
  State state;
  if (found.has_ended) state.outcome.emplace(found.outcome);
  state.done_bytes = found.progress.done_bytes;
  state.total_bytes = found.progress.total_bytes;
  return state;
}

Status Imports::cancel(const TenantTimelineId& id) {
  const MutexLock lock(mutex_);
  const auto found = imports_.find(id);
  if (found == imports_.end()) return fail(unknown_import(id));
  found->second->progress.canceled = true;
  if (found->second->has_ended) imports_.erase(found);
  return {};
}

void Imports::stop() {
  const MutexLock lock(mutex_);
  is_stopped_ = true;
  imports_.clear();
}

void add_import_routes(http::Server& server, Imports& imports) {
  const auto route = [&](std::string_view method, int status,
                         std::function<Result<json>(const TenantTimelineId&)> handle) {
    server.route(method, "/v1/tenant/:tenant_id/timeline/:timeline_id/import",
                 [status, handle](const http::Request& request) {
                   const Result<TenantTimelineId> id = parse_path_ids(request);
                   return id ? json_response(handle(*id), status) : http::error_response(id.error());
                 });
  };
  route("POST", 202, [&imports](const TenantTimelineId& id) -> Result<json> {
    HELIUM_TRY(imports.start(id));
    return json::object();
  });
  route("GET", 200, [&imports](const TenantTimelineId& id) -> Result<json> {
    HELIUM_ASSIGN(const Imports::State state, imports.state(id));
    return describe_import(state);
  });
  route("DELETE", 202, [&imports](const TenantTimelineId& id) -> Result<json> {
    HELIUM_TRY(imports.cancel(id));
    return json::object();
  });
}

}  // namespace helium::pageserver
