// TLS 1.2 and 1.3 for the HTTP server and client, on OpenSSL. Errors: kInvalid with OpenSSL's message.

#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/auth/certificates.h"
#include "common/auth/node_tls.h"
#include "common/base/result.h"
#include "common/io/net.h"

struct ssl_ctx_st;
struct ssl_st;

namespace helium::http {

// The certificate of a server, or the CAs that a client trusts. It is immutable, and threads may share it.
using TlsContext = std::shared_ptr<ssl_ctx_st>;

Result<TlsContext> server_tls(const auth::ServerCertificate& certificate);
// Loads PEM files. The certificate file may contain a chain. Fails if the key does not belong to the certificate.
Result<TlsContext> server_tls(const std::string& certificate_file, const std::string& key_file);
// Returns kInvalid if the server's certificate has expired, or is not valid for `host`.
Status check_server_certificate(const TlsContext& server, const std::string& host);
// Trusts only the certificates in the PEM text, or the system's CAs if the text is empty.
Result<TlsContext> client_tls(const std::string& trusted_pem);

// Returns true if the first bytes of a connection are a TLS handshake record (RFC 8446, section 5.1). No HTTP request
// begins that way.
inline bool begins_tls_handshake(std::string_view bytes) { return bytes.starts_with('\x16'); }

// One end of a TLS connection. It does no I/O: after each call, the owner sends what take_output() returns. Not thread
// safe.
class TlsSession {
 public:
  // Creates the server's end.
  explicit TlsSession(const TlsContext& context);
  // Creates the client's end, which accepts only a trusted certificate for `host` (a name or an IP address).
  TlsSession(const TlsContext& context, const std::string& host);

  // Continues the handshake with the received bytes, and returns the application data among them, which may be empty.
  Result<std::string> decrypt(std::string_view received);
  // Adds application data to the output. Unless `plain` is empty, the handshake must be complete.
  Status encrypt(std::string_view plain);
  // Adds the message that ends the connection to the output.
  void finish();

  bool is_established() const;
  std::optional<auth::PublicKey> peer_key() const { return auth::peer_key_of(ssl_.get()); }
  bool has_output() const;
  std::string take_output();

 private:
  std::shared_ptr<ssl_st> ssl_;
};

// The client's end of a TLS connection on a blocking socket, which must outlive it. The functions also return the
// errors of net.h. `timeout` limits each wait for the server.
class TlsClientStream {
 public:
  TlsClientStream(const Fd& socket, const TlsContext& context, const std::string& host, Timeout timeout)
      : socket_(socket), session_(context, host), timeout_(timeout) {}

  Status handshake();
  Status send(std::string_view bytes);
  // Works like recv_some().
  Result<size_t> receive(MutableByteView space);

 private:
  Status flush();
  Status receive_records();

  const Fd& socket_;
  TlsSession session_;
  const Timeout timeout_;
  std::string unread_;  // Decrypted bytes that receive() has not returned yet.
};

}  // namespace helium::http
