#include "control/core/endpoints/endpoint_records.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <functional>

#include "common/base/output.h"
#include "common/base/text/percent_encoding.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "control/core/computes/remote_computes.h"
#include "control/core/documents.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/endpoints/routes.h"
#include "control/state/etcd/replica.h"
#include "control/state/names.h"
#include "control/state/state_files.h"
#include "control/state/suggest.h"
#include "common/base/text/json.h"

namespace helium::control {
namespace {

constexpr const char* kSystemSettingsKind = "system_settings";
constexpr const char* kSystemSettingsName = "postgresql.auto.conf";
constexpr size_t kSystemSettingsBytesMax = 1 << 20;
constexpr const char* kPointInTimeLabel = "point_in_time";
constexpr int kCommitAttempts = 10;

// `target` is the id of a branch or a timeline.
std::string target_label(const TenantId& tenant, const std::string& target) {
  return fmt::format("on/{}/{}", to_string(tenant), target);
}

state::Document endpoint_document(const Endpoint& endpoint) {
  // Omit the fields of endpoint.json that are derived from other documents.
  nlohmann::json body = parse_json(encode_endpoint(endpoint, {}, {}, {}));
  for (const char* field : {"host", "safekeepers", "generation", "pg_bin_dir", "pageserver", "pageserver_apis",
                            "primary_apis", "suspend_timeout_seconds"})
    body.erase(field);
  const bool follows_branch = endpoint.mode != EndpointMode::kStatic;
  std::vector<std::string> labels{
      "id/" + endpoint.id(),
      target_label(endpoint.tenant, follows_branch ? endpoint.branch_id : to_string(endpoint.timeline))};
  for (const uint16_t port : {endpoint.pg_port, endpoint.http_port}) {
    if (port != 0) labels.push_back(fmt::format("port/{}", port));
  }
  if (endpoint.is_point_in_time) labels.emplace_back(kPointInTimeLabel);
  return {state::kEndpointKind, endpoint.name, to_string(endpoint.tenant), json_text(body), 0, std::move(labels)};
}

// An endpoint follows its branch when a reset or restore moves it to another timeline. A static endpoint does not,
// because its LSN is meaningful on only one timeline.
bool belongs_to(const Endpoint& endpoint, const state::TimelineConfig& timeline) {
  if (endpoint.mode == EndpointMode::kStatic) return endpoint.timeline == timeline.id;
  return endpoint.branch_id == timeline.branch.id;
}

void follow_branch(const state::ClusterConfig& config, Endpoint& endpoint) {
  const state::TenantConfig* tenant = config.find_tenant(endpoint.tenant);
  if (tenant == nullptr) return;
  if (const auto* last = tenant->find_timeline(endpoint.timeline); last != nullptr && belongs_to(endpoint, *last))
    return endpoint.set_branch(*last);
  const auto branch =
      std::ranges::find_if(tenant->timelines, [&](const auto& each) { return belongs_to(endpoint, each); });
  if (branch != tenant->timelines.end()) endpoint.set_branch(*branch);
}

// Returns the endpoints that match any of the queries, sorted by name. Skips documents that cannot be decoded.
std::vector<Endpoint> select_endpoints(const state::Cluster& cluster, std::vector<state::DocumentQuery> queries) {
  std::vector<Endpoint> endpoints;
  for (state::DocumentQuery& query : queries) {
    query.kind = state::kEndpointKind;
    const Result<std::vector<state::Document>> documents = cluster.state().records().select(query);
    if (!documents) {
      print_progress("warning: could not read the endpoints: {}", documents.error().full_text());
      continue;
    }
    for (const state::Document& document : *documents) {
      if (Result<Endpoint> endpoint = decode_endpoint(document.body))
        follow_branch(cluster.config, endpoints.emplace_back(std::move(*endpoint)));
    }
  }
  std::ranges::sort(endpoints, {}, &Endpoint::name);
  return endpoints;
}

// Returns the writes that store the endpoint, or none if it is unchanged.
Result<std::vector<state::Document>> endpoint_writes(const state::Cluster& cluster, const Endpoint& endpoint) {
  const state::Document document = endpoint_document(endpoint);
  const Result<state::Document> old = cluster.state().find(state::kEndpointKind, endpoint.name);
  if (!old && old.error().code != ErrorCode::kNotFound) return fail(old.error());
  if (old && old->body == document.body) return std::vector<state::Document>();
  if (old) return std::vector{document};
  // A new endpoint must not inherit the settings of an earlier one with the same name.
  return std::vector<state::Document>{{kSystemSettingsKind, endpoint.name}, {kLaunchKind, endpoint.name}, document};
}

std::string encode_system_settings(std::string_view text) {
  return json_text({{"text", percent_encode(text, " !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~\n\t")}});
}

Result<std::string> decode_system_settings(const std::string& body) {
  using Fields = std::map<std::string, std::string>;
  HELIUM_ASSIGN(Fields fields, decode_document<Fields>(kSystemSettingsKind, body));
  return percent_decode(fields["text"]);
}

// Writes the file so that PostgreSQL's user can read it. That user may own the directory, so no link is followed.
Status write_system_settings(const std::filesystem::path& file, const std::string& body) {
  HELIUM_ASSIGN(const std::string text, decode_system_settings(body));
  const std::string temporary = file.string() + ".tmp";
  HELIUM_TRY(make_dirs(file.parent_path()));
  ::unlink(temporary.c_str());
  HELIUM_ASSIGN(const Fd out, open_untrusted_file(temporary, O_CREAT | O_EXCL | O_WRONLY));
  ::fchmod(out.get(), 0644);
  HELIUM_TRY(pwrite_all(out, as_bytes(text), 0));
  fdatasync_or_die(out, kSystemSettingsName);
  return ::rename(temporary.c_str(), file.c_str()) == 0 ? Status() : fail_errno("rename postgresql.auto.conf", errno);
}

// Reads a file in the directory of an endpoint, which may be on another node. Returns kNotFound if it does not exist.
using SettingsReader = std::function<Result<std::string>(const std::string& file)>;

SettingsReader local_settings_reader(const state::Cluster& cluster, const std::string& name) {
  return [dir = cluster.endpoint_files(name).dir](const std::string& file) {
    return read_untrusted_file(dir / file, kSystemSettingsBytesMax);
  };
}

SettingsReader settings_reader(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_local(cluster.config, endpoint)) return local_settings_reader(cluster, endpoint.name);
  return [&](const std::string& file) -> Result<std::string> {
    HELIUM_ASSIGN(ComputeReply reply, fetch_endpoint_file(cluster, endpoint, file, kSystemSettingsBytesMax));
    if (reply.file_bytes > kSystemSettingsBytesMax) return fail(ErrorCode::kInvalid, "the file is too large");
    return std::move(reply.data);
  };
}

// What a directory says about the stored settings. The agent reports a file that cannot be read. It renames the file
// while it tries to start without the settings, and again if they were the reason why PostgreSQL did not start
// (docs/protocols/compute_spec.md).
enum class SettingsFile { kPresentOrUnknown, kRefused, kMissing };

SettingsFile check_settings_file(const SettingsReader& read, const Result<std::string>& text,
                                 const std::string& stored) {
  const auto is_missing = [](const Result<std::string>& each) {
    return !each && each.error().code == ErrorCode::kNotFound;
  };
  const std::string name = kSystemSettingsName;
  if (!is_missing(text) || !is_missing(read(name + ".aside"))) return SettingsFile::kPresentOrUnknown;
  const Result<std::string> refused = read(name + ".refused");
  return refused && encode_system_settings(*refused) == stored ? SettingsFile::kRefused : SettingsFile::kMissing;
}

Status reconcile_system_settings(const state::Cluster& cluster, const Endpoint& endpoint, bool may_write) {
  HELIUM_ASSIGN(const std::string stored, stored_system_settings(cluster, endpoint.name));
  const SettingsReader read = settings_reader(cluster, endpoint);
  const Result<std::string> text = read(kSystemSettingsName);
  if (text) {
    const std::string body = encode_system_settings(*text);
    if (stored == body) return {};
    return cluster.state().put({{kSystemSettingsKind, endpoint.name, to_string(endpoint.tenant), body}});
  }
  if (text.error().code == ErrorCode::kUnavailable) return fail(text.error());
  if (stored.empty()) return {};
  const SettingsFile found = check_settings_file(read, text, stored);
  if (found == SettingsFile::kRefused) return cluster.state().put({{kSystemSettingsKind, endpoint.name}});
  if (found != SettingsFile::kMissing || !may_write) return {};
  return write_system_settings(cluster.endpoint_files(endpoint.name).dir / kSystemSettingsName, stored);
}

}  // namespace

Result<Endpoint> find_endpoint(const state::Cluster& cluster, const std::string& name) {
  const Result<state::Document> document = cluster.state().find(state::kEndpointKind, name);
  if (!document && document.error().code == ErrorCode::kNotFound)
    return fail(ErrorCode::kNotFound, "endpoint not found");
  if (!document) return fail(document.error());
  Result<Endpoint> endpoint = decode_endpoint(document->body);
  if (!endpoint)
    return fail(std::move(endpoint).error().context(fmt::format("read endpoint '{}' in control.db", name)));
  follow_branch(cluster.config, *endpoint);
  return endpoint;
}

Result<Endpoint> load_endpoint(const state::Cluster& cluster, const std::string& name) {
  HELIUM_TRY(state::check_name("endpoint", name));
  Result<Endpoint> endpoint = find_endpoint(cluster, name);
  if (endpoint || endpoint.error().code != ErrorCode::kNotFound) return endpoint;
  std::vector<std::string> names;
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(state::kEndpointKind));
  for (const state::Document& document : documents) names.push_back(document.id);
  const std::vector<std::string> suggestions = state::similar_words(name, names);
  return fail(ErrorCode::kNotFound,
              fmt::format("endpoint '{}' does not exist (existing endpoints: {})", name, state::join_names(names)),
              suggestions.empty() ? fmt::format("Create it with 'helium endpoint create {}'.", name)
                                  : fmt::format("Did you mean {}?", state::join_alternatives(suggestions)));
}

std::vector<Endpoint> load_endpoints(const state::Cluster& cluster) {
  return select_endpoints(cluster, {state::DocumentQuery()});
}

std::vector<Endpoint> endpoints_on(const state::Cluster& cluster, const TenantTimelineId& id) {
  if (!id.timeline.is_valid()) return select_endpoints(cluster, {{.owner = to_string(id.tenant)}});
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr) return {};
  std::vector<Endpoint> endpoints =
      select_endpoints(cluster, {{.label = target_label(id.tenant, timeline->branch.id)},
                                 {.label = target_label(id.tenant, to_string(id.timeline))}});
  std::erase_if(endpoints, [&](const Endpoint& each) { return !belongs_to(each, *timeline); });
  return endpoints;
}

Result<Endpoint> find_endpoint_by_id(const state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const std::vector<state::Document> found,
                cluster.state().records().select({.kind = state::kEndpointKind, .label = "id/" + id}));
  if (found.empty()) return fail(ErrorCode::kNotFound, "endpoint not found");
  return find_endpoint(cluster, found.back().id);
}

std::vector<Endpoint> point_in_time_endpoints(const state::Cluster& cluster) {
  return select_endpoints(cluster, {{.label = kPointInTimeLabel}});
}

std::vector<std::string> endpoints_with_port(const state::Cluster& cluster, uint16_t port) {
  const auto found =
      cluster.state().records().select({.kind = state::kEndpointKind, .label = fmt::format("port/{}", port)});
  std::vector<std::string> names;
  for (size_t i = 0; found && i < found->size(); ++i) names.push_back((*found)[i].id);
  return names;
}

Status store_endpoint(const state::Cluster& cluster, const Endpoint& endpoint, const ClusterIdentity& storage) {
  HELIUM_ASSIGN(const std::string registration, build_registration(cluster, endpoint, storage));
  HELIUM_ASSIGN(const std::vector<state::Document> writes, endpoint_writes(cluster, endpoint));
  if (!writes.empty()) HELIUM_TRY(cluster.state().put(writes));
  publish_routes(cluster, {endpoint.tenant, endpoint.timeline});
  return is_local(cluster.config, endpoint) ? write_registration(cluster, endpoint.name, registration) : Status();
}

Status stage_endpoint(state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(std::vector<state::Document> writes, endpoint_writes(cluster, endpoint));
  for (state::Document& write : writes) cluster.stage(std::move(write));
  return {};
}

Status remove_endpoint_record(const state::Cluster& cluster, const std::string& name) {
  const std::vector<state::Document> removals{
      {state::kEndpointKind, name}, {kSystemSettingsKind, name}, {kLaunchKind, name}, {kAssignmentKind, name}};
  if (cluster.state().can_write()) return cluster.state().put(removals);
  // control.db was opened on a full disk. Removing the endpoint's directory may have freed enough space.
  state::StateStore reopened;
  HELIUM_TRY(reopened.open(cluster.dir() / "control.db", false));
  return reopened.put(removals);
}

std::vector<state::Document> launch_documents(const Endpoint& endpoint, uint64_t start_number) {
  return {{kLaunchKind, endpoint.name, to_string(endpoint.tenant), std::to_string(start_number)},
          state::file_document(state::kLastStartFile, fmt::format("{}\n", start_number))};
}

Result<uint64_t> recorded_start_number(const state::Cluster& cluster, const std::string& name) {
  return load_document<uint64_t>(cluster, kLaunchKind, name);
}

Status import_system_settings(const state::Cluster& cluster, const Endpoint& endpoint) {
  return reconcile_system_settings(cluster, endpoint, false);
}

Status sync_system_settings(const state::Cluster& cluster, const Endpoint& endpoint) {
  const Status synced = reconcile_system_settings(cluster, endpoint, true);
  // On a full disk, the endpoint can still start with the settings that its directory has.
  const std::filesystem::path dir = cluster.endpoint_files(endpoint.name).dir;
  const auto exists = [&](const std::string& name) { return ::access((dir / name).c_str(), F_OK) == 0; };
  return exists(kSystemSettingsName) || exists(kSystemSettingsName + std::string(".refused")) ? Status() : synced;
}

Result<std::string> stored_system_settings(const state::Cluster& cluster, const std::string& name) {
  Result<state::Document> stored = cluster.state().find(kSystemSettingsKind, name);
  if (!stored && stored.error().code != ErrorCode::kNotFound) return fail(stored.error());
  return stored ? std::move(stored->body) : "";
}

Result<std::string> stored_system_settings_text(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const std::string body, stored_system_settings(cluster, name));
  if (body.empty()) return body;
  return decode_system_settings(body);
}

Status restore_system_settings(const state::Cluster& cluster, const std::string& name, const std::string& stored) {
  const SettingsReader read = local_settings_reader(cluster, name);
  if (check_settings_file(read, read(kSystemSettingsName), stored) != SettingsFile::kMissing) return {};
  return write_system_settings(cluster.endpoint_files(name).dir / kSystemSettingsName, stored);
}

Status import_endpoint_directories(const state::Cluster& cluster) {
  // Another leader may have deleted an endpoint whose directory is still on this machine.
  if (state::etcd::is_replica(cluster.dir())) return {};
  state::RecordStore& records = cluster.state().records();
  // The commit fails if an endpoint was created or destroyed during the scan.
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(const state::Revision revision, records.revision());
    std::vector<state::Document> found;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(cluster.endpoints_dir(), error), end; !error && entry != end;
         entry.increment(error)) {
      const std::string name = entry->path().filename();
      if (cluster.state().find(state::kEndpointKind, name)) continue;
      Result<Endpoint> endpoint =
          decode_endpoint(read_registration(cluster, entry->path() / "endpoint.json").value_or(""));
      if (!endpoint) continue;
      endpoint->name = name;
      follow_branch(cluster.config, *endpoint);
      found.push_back(endpoint_document(*endpoint));
    }
    if (error && error != std::errc::no_such_file_or_directory) return fail_errno("list the endpoints", error.value());
    if (found.empty()) return {};
    const Result<state::Revision> committed = records.commit(revision, found, {state::kEndpointKind});
    if (committed) return {};
    if (committed.error().code != ErrorCode::kExists || attempt == kCommitAttempts) return fail(committed.error());
  }
}

Status sync_derived_files(const state::Cluster& cluster) {
  HELIUM_TRY(state::sync_state_files(cluster));
  HELIUM_TRY(import_endpoint_directories(cluster));
  HELIUM_TRY(make_dirs(cluster.endpoints_dir()));
  // The start of an endpoint repeats this work and reports its errors, so they do not affect the other endpoints.
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(state::kEndpointKind));
  const std::string dir = cluster.endpoints_dir();
  for (const state::Document& document : documents) {
    const bool is_registered = ::access(fmt::format("{}/{}/endpoint.json", dir, document.id).c_str(), F_OK) == 0;
    if (is_registered && cluster.config.tenants.size() > kTenantsCheckedAtStartMax) continue;
    const Result<Endpoint> endpoint = find_endpoint(cluster, document.id);
    if (!endpoint || !is_local(cluster.config, *endpoint)) continue;
    (void)sync_system_settings(cluster, *endpoint);
    // An existing registration stays, because it may show that control.db is an older copy (endpoint_start.cc).
    if (!is_registered) (void)refresh_registration(cluster, *endpoint);
  }
  return {};
}

}  // namespace helium::control
