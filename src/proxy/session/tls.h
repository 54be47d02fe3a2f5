// The proxy's TLS setup. It uses the administrator's certificate, or a certificate for *.DOMAIN that the proxy's own CA
// issues at each start.
//
// Keys are P-256, because libpq does not support channel binding with Ed25519.
// Errors: kInvalid with OpenSSL's message, and file errors. Safe from any thread.

#pragma once

#include <filesystem>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/result.h"

struct ssl_ctx_st;

namespace helium::proxy {

// The ALPN name of PostgreSQL's protocol. The only other name that the proxy accepts is "http/1.1".
inline constexpr std::string_view kPostgresAlpn = "postgresql";

struct Tls {
  std::shared_ptr<ssl_ctx_st> context;
  Bytes binding;  // channel binding data of type tls-server-end-point (RFC 5929)
};

// Issues a certificate with the proxy's own CA. Creates ca.key and ca.crt in the given directory if they do not exist.
Result<Tls> tls_from_own_ca(const std::filesystem::path& dir, const std::string& domain);
// Loads the certificate and the key from PEM files. The certificate file may contain a chain.
Result<Tls> tls_from_files(const std::string& certificate, const std::string& key);

}  // namespace helium::proxy
