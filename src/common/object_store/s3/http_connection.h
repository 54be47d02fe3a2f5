// HttpConnection sends one request at a time to one server over a persistent HTTP or HTTPS connection, using libcurl.
//
// libcurl depends on about thirty other libraries, so it is loaded only when the first connection is created. A program
// that never uses S3 starts without them.
//
// Redirects are not followed. The usual proxy environment variables apply, except for endpoints on the local machine.
// If a reused connection turns out to be dead, the request is silently sent again, so the server may receive it twice.
// Only one thread at a time may use a connection.

#pragma once

#include <sys/socket.h>

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "common/object_store/object_store.h"

namespace helium::s3 {

using Fields = std::map<std::string, std::string, std::less<>>;  // Name-value pairs. Header names are in lower case.

struct Body {
  uint64_t size = 0;
  ObjectStore::ContentReader read;

  static Body of(ByteView bytes);  // `bytes` must outlive the result.
};

struct Request {
  std::string method;
  std::string path;   // Already percent-encoded.
  std::string query;  // Already percent-encoded.
  Fields headers;
  Body body;                               // Used for PUT and POST.
  uint64_t response_max_bytes = 16 << 20;  // A longer response body is an error.
  // If set, a connection is opened only to an address for which this returns true, and no proxy is used.
  std::function<bool(const sockaddr&)> allows_address{};
};

struct Response {
  int status = 0;
  Fields headers;
  Bytes body;

  bool ok() const { return status / 100 == 2; }
  std::string_view header(std::string_view name) const;  // Returns an empty view if the header is missing.
};

class HttpConnection {
 public:
  // Creates an object that connects on first use. Returns kInvalid if libcurl is not installed.
  static Result<std::unique_ptr<HttpConnection>> create(std::string endpoint, std::string ca_file);
  ~HttpConnection();
  HttpConnection(const HttpConnection&) = delete;
  HttpConnection& operator=(const HttpConnection&) = delete;

  // Sends a request and returns the response. Calls `on_progress` at least ten times per second with the number of
  // bytes sent and received so far. An error from `on_progress` or from the body's reader aborts the request and is
  // returned. Returns kUnavailable if no complete response arrived, and kIo if the server's certificate is not trusted.
  Result<Response> exchange(const Request& request,
                            const std::function<Status(uint64_t transferred_bytes)>& on_progress);

 private:
  HttpConnection(std::string endpoint, std::string ca_file)
      : endpoint_(std::move(endpoint)), ca_file_(std::move(ca_file)) {}

  const std::string endpoint_;
  const std::string ca_file_;
  void* easy_ = nullptr;   // The CURL handle.
  void* multi_ = nullptr;  // The CURLM handle, which keeps the connection open.
};

}  // namespace helium::s3
