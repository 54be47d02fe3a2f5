// The proxy's TLS: the administrator's certificate, or one for *.DOMAIN that a CA of our own signs anew at each start.
//
// Keys are P-256, since libpq cannot bind a channel to Ed25519. Errors: kInvalid with OpenSSL's words, or those of files.
// Threads: any.

#pragma once

#include <filesystem>
#include <memory>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

struct ssl_ctx_st;

namespace helium::proxy {

struct Tls {
  std::shared_ptr<ssl_ctx_st> context;
  Bytes binding;  // tls-server-end-point (RFC 5929)
};

// Makes ca.key and ca.crt in `folder` unless they are there.
Result<Tls> tls_of_own_ca(const std::filesystem::path& folder, const std::string& domain);
// PEM files; the first may hold a chain.
Result<Tls> tls_of_files(const std::string& certificate, const std::string& key);

}  // namespace helium::proxy
