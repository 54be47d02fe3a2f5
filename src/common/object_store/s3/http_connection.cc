#include "common/object_store/s3/http_connection.h"

#include <curl/curl.h>
#include <dlfcn.h>
#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "common/object_store/s3/s3_responses.h"

namespace helium::s3 {
namespace {

constexpr int kPollMs = 100;
constexpr long kTransferBufferBytes = 256 << 10;
constexpr size_t kHeaderBytesMax = 64 << 10;

struct Curl {
  void* library = ::dlopen("libcurl.so.4", RTLD_LAZY | RTLD_LOCAL);
  bool usable = library != nullptr;
  void* find(const char* name) {
    void* found = usable ? ::dlsym(library, name) : nullptr;
    usable = found != nullptr;
    return found;
  }
#define HELIUM_CURL(name) decltype(&curl_##name) name = reinterpret_cast<decltype(&curl_##name)>(find("curl_" #name))
  HELIUM_CURL(global_init);
  HELIUM_CURL(easy_init);
  HELIUM_CURL(easy_cleanup);
  HELIUM_CURL(easy_reset);
  HELIUM_CURL(easy_setopt);
  HELIUM_CURL(easy_getinfo);
  HELIUM_CURL(easy_strerror);
  HELIUM_CURL(multi_init);
  HELIUM_CURL(multi_cleanup);
  HELIUM_CURL(multi_add_handle);
  HELIUM_CURL(multi_remove_handle);
  HELIUM_CURL(multi_perform);
  HELIUM_CURL(multi_poll);
  HELIUM_CURL(multi_info_read);
  HELIUM_CURL(slist_append);
  HELIUM_CURL(slist_free_all);
#undef HELIUM_CURL
  Curl() { usable = usable && global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK; }
};

const Curl& curl() {
  static const Curl loaded;
  return loaded;
}

// The state of one request and its response, for libcurl's callbacks.
struct Transfer {
  const Request& request;
  Response response;
  Status status;  // The reason why this side aborted the transfer.
  uint64_t body_offset = 0;
  uint64_t header_bytes = 0;
  uint64_t transferred_bytes = 0;

  size_t abort_as_too_long() {
    status = fail(ErrorCode::kUnavailable, "the S3 server's response is too long");
    return 0;
  }
  static size_t send(char* to, size_t, size_t capacity, void* self) {
    Transfer& transfer = *static_cast<Transfer*>(self);
    const size_t size = std::min<uint64_t>(capacity, transfer.request.body.size - transfer.body_offset);
    if (size > 0)
      transfer.status = transfer.request.body.read(transfer.body_offset, {reinterpret_cast<std::byte*>(to), size});
    transfer.body_offset += size;
    transfer.transferred_bytes += size;
    return transfer.status ? size : CURL_READFUNC_ABORT;
  }
  static curl_socket_t open_socket(void* self, curlsocktype, curl_sockaddr* address) {
    if (!static_cast<Transfer*>(self)->request.allows_address(address->addr)) return CURL_SOCKET_BAD;
    return ::socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
  }
  static int seek(void* self, curl_off_t offset, int /* always SEEK_SET */) {
    static_cast<Transfer*>(self)->body_offset = static_cast<uint64_t>(offset);
    return CURL_SEEKFUNC_OK;
  }
  static size_t receive_header(char* line, size_t, size_t size, void* self) {
    Transfer& transfer = *static_cast<Transfer*>(self);
    transfer.header_bytes += size;
    if (transfer.header_bytes > kHeaderBytesMax) return transfer.abort_as_too_long();
    if (auto header = parse_header({line, size})) transfer.response.headers[header->first] = std::move(header->second);
    transfer.transferred_bytes += size;
    return size;
  }
  static size_t receive(char* from, size_t, size_t size, void* self) {
    Transfer& transfer = *static_cast<Transfer*>(self);
    Bytes& body = transfer.response.body;
    if (body.size() + size > transfer.request.response_max_bytes) return transfer.abort_as_too_long();
    const ByteView bytes = as_bytes(std::string_view(from, size));
    body.insert(body.end(), bytes.begin(), bytes.end());
    transfer.transferred_bytes += size;
    return size;
  }
};

// Converts a libcurl error. Its detailed message is omitted because it contains timings, and callers compare messages
// in order to log a repeated error only once.
std::unexpected<Error> transfer_failed(CURLcode code) {
  if (code == CURLE_PEER_FAILED_VERIFICATION) {
    return fail(ErrorCode::kIo, "the S3 server's certificate is not trusted or does not match the host name",
                "Check --s3-endpoint and --s3-ca-file.");
  }
  if (code == CURLE_SSL_CACERT_BADFILE)
    return fail(ErrorCode::kIo, "could not read the trusted CA certificates", "Check --s3-ca-file.");
  return fail(ErrorCode::kUnavailable, fmt::format("no response from the S3 server: {}", curl().easy_strerror(code)));
}

}  // namespace

Body Body::of(ByteView bytes) {
  return {bytes.size(), [bytes](uint64_t offset, MutableByteView to) {
            std::memcpy(to.data(), bytes.data() + offset, to.size());
            return Status();
          }};
}

std::string_view Response::header(std::string_view name) const {
  const auto found = headers.find(name);
  return found == headers.end() ? std::string_view() : found->second;
}

Result<std::unique_ptr<HttpConnection>> HttpConnection::create(std::string endpoint, std::string ca_file) {
  if (!curl().usable)
    return fail(ErrorCode::kInvalid, "could not load libcurl.so.4, which S3 support requires",
                "Install the package libcurl4, version 7.66 or later.");
  std::unique_ptr<HttpConnection> connection(new HttpConnection(std::move(endpoint), std::move(ca_file)));
  connection->easy_ = curl().easy_init();
  connection->multi_ = curl().multi_init();
  if (!connection->easy_ || !connection->multi_) return fail(ErrorCode::kIo, "could not allocate a libcurl handle");
  return connection;
}

HttpConnection::~HttpConnection() {
  curl().easy_cleanup(easy_);
  curl().multi_cleanup(multi_);
}

Result<Response> HttpConnection::exchange(const Request& request, const std::function<Status(uint64_t)>& on_progress) {
  Transfer transfer{request};
  // Disabling "Expect: 100-continue" saves a round trip.
  curl_slist* headers = curl().slist_append(nullptr, "Expect:");
  for (const auto& [name, value] : request.headers)
    headers = curl().slist_append(headers, fmt::format("{}: {}", name, value).c_str());

  const auto set = [&](CURLoption option, auto value) { curl().easy_setopt(easy_, option, value); };
  set(CURLOPT_URL,
      fmt::format("{}{}{}{}", endpoint_, request.path, request.query.empty() ? "" : "?", request.query).c_str());
  set(CURLOPT_CUSTOMREQUEST, request.method.c_str());
  set(CURLOPT_HTTPHEADER, headers);
  set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  set(CURLOPT_USERAGENT, "helium");
  set(CURLOPT_NOSIGNAL, 1L);
  for (const char* local_host : {"//127.", "//localhost:", "//[::1]"}) {
    if ((endpoint_ + ":").contains(local_host)) set(CURLOPT_PROXY, "");
  }
  if (request.allows_address) {
    set(CURLOPT_PROXY, "");
    set(CURLOPT_OPENSOCKETFUNCTION, &Transfer::open_socket);
    set(CURLOPT_OPENSOCKETDATA, &transfer);
  }
  if (!ca_file_.empty()) {
    set(CURLOPT_CAINFO, ca_file_.c_str());
    set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
  }
  set(CURLOPT_BUFFERSIZE, kTransferBufferBytes);
  set(CURLOPT_HEADERFUNCTION, &Transfer::receive_header);
  set(CURLOPT_WRITEFUNCTION, &Transfer::receive);
  set(CURLOPT_READFUNCTION, &Transfer::send);
  set(CURLOPT_SEEKFUNCTION, &Transfer::seek);
  for (const CURLoption option : {CURLOPT_HEADERDATA, CURLOPT_WRITEDATA, CURLOPT_READDATA, CURLOPT_SEEKDATA})
    set(option, &transfer);
  if (request.method == "HEAD") set(CURLOPT_NOBODY, 1L);
  if (request.method == "PUT" || request.method == "POST") {
    set(CURLOPT_UPLOAD, 1L);
    set(CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(request.body.size));
  }

  CURLcode code = CURLE_FAILED_INIT;
  CURLMcode multi_code = curl().multi_add_handle(multi_, easy_);
  for (int count = 0; multi_code == CURLM_OK && curl().multi_perform(multi_, &count) == CURLM_OK;) {
    if (const CURLMsg* done = curl().multi_info_read(multi_, &count)) {
      code = done->data.result;
      break;
    }
    if (transfer.status) transfer.status = on_progress(transfer.transferred_bytes);
    if (!transfer.status) break;
    multi_code = curl().multi_poll(multi_, nullptr, 0, kPollMs, nullptr);
  }
  long status = 0;
  curl().easy_getinfo(easy_, CURLINFO_RESPONSE_CODE, &status);
  curl().multi_remove_handle(multi_, easy_);  // This closes the connection if the transfer is unfinished.
  curl().easy_reset(easy_);
  curl().slist_free_all(headers);

  HELIUM_TRY(transfer.status);
  if (code != CURLE_OK) return transfer_failed(code);
  transfer.response.status = static_cast<int>(status);
  return std::move(transfer.response);
}

}  // namespace helium::s3
