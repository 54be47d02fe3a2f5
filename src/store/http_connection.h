// HttpConnection: one request at a time to one server, by http or https, on a connection that is kept. By libcurl.
//
// libcurl brings thirty libraries with it, so it is loaded when the first connection is made: a program that never speaks
// to S3 starts without them. Redirects are not followed. The usual variables name a proxy, but not for this machine.
// A request on a kept connection that turns out dead is sent again without a word: the server may have seen both.
// A connection belongs to one thread at a time.

#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "store/object_store.h"

namespace helium::s3 {

using Fields = std::map<std::string, std::string, std::less<>>;  // of headers: names in lower case

struct Body {
  uint64_t size = 0;
  ObjectStore::ContentReader read;

  static Body of(ByteView bytes);  // which must outlive it
};

struct Request {
  std::string method;
  std::string path;   // encoded
  std::string query;  // encoded
  Fields headers;
  Body body;                             // of PUT and POST
  uint64_t answer_max_bytes = 16 << 20;  // a longer one is an error
};

struct Answer {
  int status = 0;
  Fields headers;
  Bytes body;

  bool ok() const { return status / 100 == 2; }
  std::string_view header(std::string_view name) const;  // empty if there is none
};

class HttpConnection {
 public:
  // Connects when it is first used. kInvalid: libcurl is not installed.
  static Result<std::unique_ptr<HttpConnection>> create(std::string endpoint, std::string ca_file);
  ~HttpConnection();
  HttpConnection(const HttpConnection&) = delete;
  HttpConnection& operator=(const HttpConnection&) = delete;

  // `go_on` is asked at least ten times a second, with the bytes that went either way so far.
  // Errors: its own; the body's; kUnavailable: no whole answer came; kIo: the server is not trusted.
  Result<Answer> exchange(const Request& request, const std::function<Status(uint64_t moved_bytes)>& go_on);

 private:
  HttpConnection(std::string endpoint, std::string ca_file) : endpoint_(std::move(endpoint)), ca_file_(std::move(ca_file)) {}

  const std::string endpoint_;
  const std::string ca_file_;
  void* easy_ = nullptr;   // CURL
  void* multi_ = nullptr;  // CURLM: keeps the connection
};

}  // namespace helium::s3
