#include "pageserver/tenant/imports.h"

#include <algorithm>
#include <charconv>

#include "common/base/cluster_identity.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/root_helper.h"
#include "pageserver/server/api_support.h"
#include "pageserver/ingest/cluster_image.h"
#include "pageserver/tenant/backup_import.h"
#include "common/base/text/json.h"

namespace helium::pageserver {
namespace {

constexpr int kMaxConcurrentImports = 4;  // Each import holds the pages of one key partition in memory.
constexpr int kMaxConcurrentBackups = 16;

Error unknown_import(const TenantTimelineId& id) {
  return {ErrorCode::kNotFound,
          fmt::format("no import of timeline {} was started since the pageserver started", id.timeline)};
}

std::filesystem::path uploads_dir(const Tenants& tenants) { return tenants.options().data_dir / "uploaded_imports"; }

// The directory's name is random, because an earlier upload for the timeline may still be removing its own.
std::shared_ptr<ImportUpload> new_upload(const Tenants& tenants) {
  return std::make_shared<ImportUpload>(tenants.options().store.disk,
                                        uploads_dir(tenants) / fmt::format("{:016x}", random_u64()));
}

Result<uint64_t> batch_parameter(const http::Request& request, const std::string& name) {
  const std::string text = request.query.contains(name) ? request.query.at(name) : "";
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error == std::errc() && end == text.data() + text.size()) return number;
  return fail(ErrorCode::kInvalid, fmt::format("the parameter '{}' must be a number", name));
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

std::filesystem::path staged_imports_dir() { return std::filesystem::path(own_cluster().dir) / "imports"; }

struct Imports::Import {
  Fd staged_dir;  // The path of a staged source may lead through this descriptor.
  ImageProgress progress;
  std::shared_ptr<BackupImport> backup;
  std::shared_ptr<ImportUpload> upload;  // The import thread releases it when it ends.
  Status outcome;                        // Only the import thread may access this until has_ended is set.
  std::atomic<bool> has_ended{false};
  std::thread thread;

  ~Import() {
    progress.canceled = true;
    if (thread.joinable()) thread.join();
  }
};

Imports::Imports(Tenants& tenants) : tenants_(tenants) {
  (void)tenants.options().store.disk->remove_tree(uploads_dir(tenants));  // The next start tries again.
}

Status Imports::add_files(const TenantTimelineId& id, uint64_t batch_number, ByteView batch) {
  HELIUM_TRY(tenants_.tenant(id.tenant));
  std::shared_ptr<ImportUpload> upload;
  {
    const MutexLock lock(mutex_);

    if (!uploads_.contains(id)) uploads_[id] = new_upload(tenants_);
    upload = uploads_.at(id);
  }
  return upload->add_batch(batch_number, batch);
}

std::shared_ptr<ImportUpload> Imports::take_upload(const TenantTimelineId& id) {
  const MutexLock lock(mutex_);
  const auto found = uploads_.extract(id);
  return found ? found.mapped() : nullptr;
}

Status Imports::add_backup_files(const TenantTimelineId& id, uint64_t batch_number, ByteView batch) {
  std::shared_ptr<BackupImport> backup;
  if (const MutexLock lock(mutex_); imports_.contains(id)) backup = imports_.at(id)->backup;
  return backup ? backup->add_batch(batch_number, batch) : fail(unknown_import(id));
}

Status Imports::start(const TenantTimelineId& id, std::optional<uint64_t> uploaded_batches,
                      const std::optional<wire::BackupStart>& backup) {
  const std::shared_ptr<ImportUpload> upload = uploaded_batches ? take_upload(id) : nullptr;
  if (uploaded_batches && !upload) return fail(unknown_import(id));
  if (upload) HELIUM_TRY(upload->check_has_batches(*uploaded_batches));
  HELIUM_ASSIGN(const auto tenant, tenants_.tenant(id.tenant));
  const MutexLock lock(mutex_);
  if (is_stopped_) return fail(ErrorCode::kUnavailable, "the pageserver is stopping");
  if (imports_.contains(id))
    return fail(ErrorCode::kExists, fmt::format("an import of timeline {} was already started", id.timeline));
  // Backups can take hours, so they must not use up the limit of the others.
  const int limit = backup ? kMaxConcurrentBackups : kMaxConcurrentImports;
  if (std::ranges::count_if(imports_, [&](const auto& each) {
        return !each.second->has_ended && !each.second->backup == !backup;
      }) >= limit)
    return fail(ErrorCode::kUnavailable, fmt::format("too many imports: {} are already running", limit),
                "Try again later.");
  auto added = std::make_shared<Import>();
  NewTimeline request;
  request.id = id.timeline;
  if (backup) added->backup = std::make_shared<BackupImport>(*backup, new_upload(tenants_));
  if (!upload && !backup && has_root_helper()) added->staged_dir = open_granted(staged_imports_dir());
  request.import_from = (added->staged_dir ? path_of_descriptor(added->staged_dir) : staged_imports_dir()) /
                        fmt::format("{}-{}", id.tenant, id.timeline) / "pgdata";
  if (upload) request.import_from = upload->dir();
  request.progress = &added->progress;
  added->upload = upload;
  const auto work = [this, id, tenant, request, self = added.get()] {
    self->outcome = self->backup ? self->backup->run(tenants_, id, self->progress) : tenant->import_timeline(request);
    self->upload.reset();
    if (self->outcome) tenant->wait_until_copied(id.timeline, self->progress.canceled);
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
  take_upload(id);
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
  const auto start = [&imports](const http::Request& request) -> Result<json> {
    HELIUM_ASSIGN(const TenantTimelineId id, parse_path_ids(request));
    std::optional<uint64_t> batches;
    if (request.query.contains("batches")) {
      HELIUM_ASSIGN(batches, batch_parameter(request, "batches"));
    }
    std::optional<wire::BackupStart> backup;
    try {
      if (request.query.contains("backup")) backup = parse_json(request.body).get<wire::BackupStart>();
    } catch (const json::exception& error) {
      return fail(ErrorCode::kInvalid, error.what());
    }
    HELIUM_TRY(imports.start(id, batches, backup));
    return json::object();
  };
  server.route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/import",
               [start](const http::Request& request) { return json_response(start(request), 202); });
  const auto add_files = [&imports](const http::Request& request) -> Result<json> {
    HELIUM_ASSIGN(const TenantTimelineId id, parse_path_ids(request));
    HELIUM_ASSIGN(const uint64_t number, batch_parameter(request, "batch"));
    const ByteView batch = as_bytes(request.body);
    HELIUM_TRY(request.path.back() == "backup" ? imports.add_backup_files(id, number, batch)
                                               : imports.add_files(id, number, batch));
    return json::object();
  };
  server.route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/import/files",
               [add_files](const http::Request& request) { return json_response(add_files(request), 200); });
  // Whoever may write a timeline's WAL decides its content anyway, and only the control plane can start the import.
  server.route(
      "POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/import/backup",
      [add_files](const http::Request& request) { return json_response(add_files(request), 200); },
      auth::Action::kWriteWal);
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
