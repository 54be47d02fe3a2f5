#include "control/api/api.h"

#include <strings.h>

#include "common/base/log.h"
#include "common/http/target.h"
#include "control/core/operations/effects.h"
#include "control/core/log_limiter.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/routes.h"
#include "control/api/call.h"
#include "control/api/handlers/protection.h"

namespace helium::control_api {
namespace {

// Logs authentication and permission failures for auditing. Logs other errors only if they are server errors or have
// details that the response omits.
void log_failure(const Error& error, const RequestFacts& request) {
  static LogLimiter refusals(60), failures(600);
  const HttpStatus status = http_status(error);
  const bool is_refusal = status == HttpStatus::kUnauthorized || status == HttpStatus::kForbidden;
  if (!is_refusal && is_public(error) && error.detail.empty()) return;
  const std::string source = request.key_id != 0 ? std::to_string(request.key_id) : request.peer;
  const std::optional<uint64_t> left_out = (is_refusal ? refusals : failures).admit(source);
  if (!left_out) return;
  log::write(status == HttpStatus::kInternalServerError ? log::Level::kError : log::Level::kInfo,
             is_refusal ? "a request was refused" : "a request failed",
             {{"request", request.id}, {"status", static_cast<int>(status)}, {"route", request.route},
              {"project", request.project}, {"key", request.key_id}, {"from", request.peer}, {"error", error},
              {"lines_left_out", *left_out}});
}

// Runs `serve` and converts an exception into an error response. `serve` records what it learns about the request in
// its argument, for the log.
http::Response or_refusal(const std::string& peer, const std::function<http::Response(RequestFacts&)>& serve) {
  RequestFacts request{.id = uuid_of(hex(random_id_bytes())), .peer = peer};
  Error error;
  try {
    return serve(request);
  } catch (const Error& refusal) {
    error = refusal;
  } catch (const std::exception& surprise) {
    error.message = surprise.what();
  }
  log_failure(error, request);
  return {static_cast<int>(http_status(error)),
          json_text({{"code", ""}, {"message", public_text(error, request.id)}, {"request_id", request.id}})};
}

std::vector<std::pair<std::vector<std::string>, Route>> all_routes() {
  std::vector<std::pair<std::vector<std::string>, Route>> all;
  for (const auto part : {account_routes, project_routes, branch_routes, endpoint_routes, catalog_routes, snapshot_routes,
                          schedule_routes, consumption_routes, jwks_routes, log_routes}) {
    for (const Route& route : part()) {
      std::string pattern(route.pattern);
      if (pattern[0] == 'B') pattern.replace(0, 1, "P/branches/:branch");
      if (pattern[0] == 'P') pattern.replace(0, 1, "projects/:project");
      all.emplace_back(http::parse_target("/api/v2/" + pattern)->path, route);
    }
  }
  return all;
}

const Route& find_route(const http::Request& request, Call& call) {
  static const auto routes = all_routes();
  const auto fits = [](const std::string& wanted, const std::string& given) { return wanted[0] == ':' || wanted == given; };
  for (const auto& [segments, route] : routes) {
    if (route.method != request.method || !std::ranges::equal(segments, request.path, fits)) continue;
    for (size_t i = 0; i < segments.size(); ++i) {
      if (segments[i][0] == ':') call.path[segments[i].substr(1)] = request.path[i];
    }
    return route;
  }
  // Clients match on this wording to detect an unsupported feature.
  refuse(kNoSuchObject, "this route does not exist on this server: docs/guides/api.md lists those that do");
}

// Authenticates the request. The key is accepted only in the Authorization header, which a cross-origin page cannot
// make a browser send.
ApiKey key_of(const Cluster& cluster, const http::Request& request) {
  const std::string header = request.header("authorization");
  Result<ApiKey> key = authenticate(cluster, strncasecmp(header.c_str(), "Bearer ", 7) == 0 ? header.substr(7) : "", request.peer);
  if (key || key.error().code != ErrorCode::kNotFound) return must(std::move(key));
  if (!header.empty())
    refuse(kNoKey, "this API key is unknown or was revoked", "Ask the server's operator for a new key.");
  refuse(kNoKey, "the request has no API key", "Send one in the header 'Authorization: Bearer KEY'.");
}

void check_scope(const ApiKey& key, const Route& route) {
  if (key.is_read_only && (route.method != "GET" || route.needs != Needs::kNothing))
    refuse(kForbidden, "this API key is read-only", "Use a key that is not read-only.");
  if (!key.project.empty() && route.needs == Needs::kAllProjects) refuse(kForbidden, "this API key is limited to one project", "Use a key that is valid for all projects.");
}

// Submits the route's operation. Returns false for a DELETE of an object that does not exist.
bool place_order(Call& call, const Route& route) {
  try {
    route.order(call);
    return true;
  } catch (const Error& error) {
    if (route.method != "DELETE" || route.status != 200 || http_status(error) != HttpStatus::kNotFound) throw;
    call.project();
    return false;
  }
}

// Submits the operation and waits for it. Returns false if there was nothing to delete. With an Idempotency-Key, the
// operation id is derived from that key, so a repeated request finds the same operation instead of creating another.
bool carry_out(Call& call, const Route& route, const http::Request& request) {
  const std::string once = request.header("idempotency-key");
  std::string digest;
  if (!once.empty()) {
    digest = uuid_of(json_text({request.method, request.path, request.query, parse_body(request.body)}));
    call.operation = {.id = uuid_of(fmt::format("{} {}", call.key.id, once)), .request_digest = digest};
  }
  if (Result<Operation> earlier = load_operation(call.cluster, call.operation.id)) call.operation = std::move(*earlier);
  else if (!place_order(call, route)) return false;
  if (call.operation.request_digest != digest) refuse(kNotAllowed, "this Idempotency-Key was already used for another request", "Use a new one for each distinct request.");
  log::info("a request submitted an operation", {{"operation", call.operation.id}, {"method", route.method}, {"route", route.pattern}, {"key", call.key.id},
                      {"from", request.peer}});
  call.operation = must(call.engine.await(call.cluster, call.operation, call.patience));
  if (call.operation.has_failed) throw call.operation.error;
  must(call.cluster.refresh());
  return true;
}

}  // namespace

http::Response serve_api(Engine& engine, const http::Request& request) {
  return or_refusal(request.peer, [&](RequestFacts& facts) -> http::Response {
    const std::shared_ptr<Cluster> cluster = must(engine.borrow_cluster());
    const ApiKey key = key_of(*cluster, request);
    facts.key_id = key.id;
    if (key.has_expired(unix_millis()))
      refuse(kNoKey, "this API key has expired", "Ask the server's operator for a new key.");
    // Both are now valid UTF-8.
    const json query = json::parse(json_text(request.query)), body = parse_body(request.body);
    Call call{engine, *cluster, key, {}, {&query, ""}, {&body, ""}};
    const Route& route = find_route(request, call);
    facts.route = fmt::format("{} {}", route.method, route.pattern);
    if (call.path.contains("project") && parse_tenant_id(call.path["project"])) facts.project = call.path["project"];
    call.request = facts;
    check_scope(key, route);
    call.check_rights = [&] { check_protected_target(call, route); };
    call.check_rights();
    if (route.order != nullptr && !carry_out(call, route, request)) return {204, ""};
    const json answer = route.answer(call);
    return answer.is_null() ? http::Response{204, ""} : http::Response{route.status, json_text(answer)};
  });
}

http::Response serve_proxy(Engine& engine, const http::Request& request) {
  return or_refusal("the proxy", [&](RequestFacts& facts) -> http::Response {
    if (request.method != "POST" || request.path != std::vector<std::string>{"wake"})
      refuse(kNoSuchObject, "this socket accepts only POST /wake");
    const json body = parse_body(request.body);
    const std::shared_ptr<Cluster> cluster = must(engine.borrow_cluster());
    const Input wanted(&body, "");
    const std::string id = wanted["id"].text();
    facts.route = "wake " + id;
    const Moment moment{wanted["lsn"].text(), wanted["timestamp"].text()};
    if (id.starts_with("br-")) return {200, json_text({{"folder", must(wake_point_in_time(*cluster, id, moment))}})};
    const Result<Endpoint> found = find_endpoint_by_id(*cluster, id);
    must(check_route_is_ready(*cluster, id, found));
    const Endpoint endpoint = must(found);
    must(wake_endpoint(*cluster, endpoint.name));
    return {200, json_text({{"folder", endpoint.name}})};
  });
}

}  // namespace helium::control_api
