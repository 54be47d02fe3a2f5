#include "control/api/console/site.h"

#include <charconv>
#include <cstdlib>

#include "common/io/durable_file.h"
#include "control/api/admission.h"
#include "control/api/api.h"
#include "control/api/mcp_backend.h"

namespace helium::api {
namespace {

std::map<std::string_view, std::string_view> console_files;

std::string content_type_of(const std::string& path) {
  const std::map<std::string, std::string> types{{".html", "text/html; charset=utf-8"},
                                                 {".js", "text/javascript; charset=utf-8"},
                                                 {".css", "text/css; charset=utf-8"},
                                                 {".svg", "image/svg+xml"},
                                                 {".png", "image/png"},
                                                 {".woff2", "font/woff2"}};
  const auto found = types.find(std::filesystem::path(path).extension());
  return found != types.end() ? found->second : "application/octet-stream";
}

std::optional<http::Response> find_console_file(const std::string& path) {
  if (const char* dir = std::getenv("HELIUM_CONSOLE_DIR")) {
    if (path.contains("..") || path.contains('\0')) return std::nullopt;
    const Result<Bytes> bytes = read_file(std::string(dir) + "/" + path);
    if (!bytes) return std::nullopt;
    return http::Response{200, std::string(as_text(*bytes)), content_type_of(path)};
  }
  if (!console_files.contains(path)) return std::nullopt;
  http::Response response{200, std::string(console_files.at(path)), content_type_of(path)};
  if (path.starts_with("assets/"))
    response.headers = {{"Content-Encoding", "gzip"}, {"Cache-Control", "max-age=31536000, immutable"}};
  return response;
}

// Every path that is not a file gets index.html, because the console keeps its view in the URL.
http::Response serve_console_file(const http::Request& request) {
  if (request.method != "GET" && request.method != "HEAD") return refusal_response(405, "this path accepts only GET");
  const std::string path = fmt::format("{}", fmt::join(request.path, "/"));
  if (path.starts_with("assets/")) return find_console_file(path).value_or(refusal_response(404, "file not found"));
  return find_console_file("index.html").value_or(refusal_response(404, "this program was built without the console"));
}

}  // namespace

void set_console_archive(std::string_view archive) {
  const auto take_line = [&] {
    const std::string_view line = archive.substr(0, archive.find('\n'));
    archive.remove_prefix(line.size() + 1);
    return line;
  };
  while (!archive.empty()) {
    const std::string_view path = take_line(), digits = take_line();
    size_t size = 0;
    std::from_chars(digits.begin(), digits.end(), size);
    console_files[path] = archive.substr(0, size);
    archive.remove_prefix(size);
  }
}

bool is_console_host(std::string_view host_header, const std::string& domain) {
  std::string host(host_header);
  for (char& c : host) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  if (const size_t colon = host.find_last_not_of("0123456789"); colon < host.size() && host[colon] == ':')
    host.resize(colon);
  return host == "localhost" || host == "127.0.0.1" || host == "[::1]" || host == "console." + domain;
}

http::Response serve_console(control::Engine& engine, const http::Request& forwarded) {
  const std::string host = forwarded.header("host");
  if (const auto cluster = engine.borrow_cluster(); !cluster)
    return refusal_response(503, "the server cannot read its state");
  else if (!is_console_host(host, (*cluster)->config.proxy.domain))
    return refusal_response(421, "the console is not served under this host name");
  const bool is_https = forwarded.header("x-forwarded-proto") == "https";
  const std::string origin = (is_https ? "https://" : "http://") + host;
  if (const std::string sender = forwarded.header("origin"); !sender.empty() && sender != origin)
    return refusal_response(403, "requests from other web sites are not accepted");

  http::Request request = forwarded;
  request.peer = forwarded.header("x-forwarded-for");
  if (is_mcp_request(request)) return serve_mcp(engine, request, serve_api);
  const bool is_api = !request.path.empty() && request.path[0] == "api";
  http::Response response = is_api ? serve_console_api(engine, request, origin) : serve_console_file(request);
  // The components of the console set style attributes, so styles may be inline. Scripts may not.
  response.headers.emplace_back(
      "Content-Security-Policy",
      fmt::format(
          "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; "
          "font-src 'self' data:; connect-src 'self' {}://{}; worker-src 'self'; base-uri 'none'; "
          "form-action 'self'; frame-ancestors 'none'",
          is_https ? "wss" : "ws", host));
  response.headers.emplace_back("Referrer-Policy", "same-origin");
  response.headers.emplace_back("Cross-Origin-Opener-Policy", "same-origin");
  return response;
}

}  // namespace helium::api
