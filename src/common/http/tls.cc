#include "common/http/tls.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstring>

namespace helium::http {
namespace {

constexpr size_t kTlsRecordBytes = 16 << 10;

TlsContext new_context(const SSL_METHOD* method) {
  SSL_CTX* const context = SSL_CTX_new(method);
  CHECK(context != nullptr);
  SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  // Fail for an encrypted key. By default, OpenSSL would prompt for its passphrase.
  SSL_CTX_set_default_passwd_cb(context, [](char*, int, int, void*) { return 0; });
  return {context, SSL_CTX_free};
}

std::shared_ptr<SSL> new_ssl(const TlsContext& context) {
  SSL* const ssl = SSL_new(context.get());
  CHECK(ssl != nullptr);
  SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  return {ssl, SSL_free};
}

}  // namespace

Result<TlsContext> server_tls(const auth::ServerCertificate& certificate) {
  TlsContext context = new_context(TLS_server_method());
  if (!SSL_CTX_use_cert_and_key(context.get(), certificate.certificate.get(), certificate.key.get(), nullptr, 1))
    return auth::openssl_failed("load the generated TLS certificate");
  return context;
}

Result<TlsContext> server_tls(const std::string& certificate_file, const std::string& key_file) {
  TlsContext context = new_context(TLS_server_method());
  if (SSL_CTX_use_certificate_chain_file(context.get(), certificate_file.c_str()) != 1)
    return auth::openssl_failed(fmt::format("read the TLS certificate '{}'", certificate_file));
  if (SSL_CTX_use_PrivateKey_file(context.get(), key_file.c_str(), SSL_FILETYPE_PEM) != 1 ||
      !SSL_CTX_check_private_key(context.get())) {
    return auth::openssl_failed(fmt::format("use the TLS private key '{}'", key_file),
                                "It must be the unencrypted PEM key that belongs to the certificate.");
  }
  return context;
}

Status check_server_certificate(const TlsContext& server, const std::string& host) {
  X509* const certificate = SSL_CTX_get0_certificate(server.get());
  if (X509_cmp_current_time(X509_get0_notAfter(certificate)) < 0)
    return fail(ErrorCode::kInvalid, "the TLS certificate has expired");
  if (X509_check_host(certificate, host.data(), host.size(), 0, nullptr) != 1)
    return fail(ErrorCode::kInvalid, fmt::format("the TLS certificate is not valid for '{}'", host));
  return {};
}

Result<TlsContext> client_tls(const std::string& trusted_pem) {
  TlsContext context = new_context(TLS_client_method());
  SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  if (trusted_pem.empty()) {
    if (!SSL_CTX_set_default_verify_paths(context.get())) return auth::openssl_failed("load the system's CAs");
    return context;
  }
  const std::shared_ptr<BIO> text(BIO_new_mem_buf(trusted_pem.data(), static_cast<int>(trusted_pem.size())), BIO_free);
  int count = 0;
  while (X509* const certificate = PEM_read_bio_X509(text.get(), nullptr, nullptr, nullptr)) {
    count += X509_STORE_add_cert(SSL_CTX_get_cert_store(context.get()), certificate);
    X509_free(certificate);
  }
  if (count == 0) return auth::openssl_failed("read the CA certificate", "The file must be in PEM format.");
  ERR_clear_error();  // Reading ends with an error at the end of the text.
  return context;
}

TlsSession::TlsSession(const TlsContext& context) : ssl_(new_ssl(context)) { SSL_set_accept_state(ssl_.get()); }

TlsSession::TlsSession(const TlsContext& context, const std::string& host) : ssl_(new_ssl(context)) {
  CHECK(!host.empty());  // OpenSSL would accept any name.
  if (!X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl_.get()), host.c_str())) {
    CHECK(SSL_set1_host(ssl_.get(), host.c_str()) == 1);
    SSL_ctrl(ssl_.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, const_cast<char*>(host.c_str()));
  }
  SSL_set_connect_state(ssl_.get());
  SSL_do_handshake(ssl_.get());  // Writes the first message to the output.
}

Result<std::string> TlsSession::decrypt(std::string_view received) {
  ERR_clear_error();
  BIO_write(SSL_get_rbio(ssl_.get()), received.data(), static_cast<int>(received.size()));
  std::string plain;
  char buffer[kTlsRecordBytes];
  int size = 0;
  while ((size = SSL_read(ssl_.get(), buffer, sizeof(buffer))) > 0) plain.append(buffer, static_cast<size_t>(size));
  const int reason = SSL_get_error(ssl_.get(), size);
  if (reason == SSL_ERROR_WANT_READ || reason == SSL_ERROR_ZERO_RETURN) return plain;
  const long verification = SSL_get_verify_result(ssl_.get());
  if (verification == X509_V_OK) return auth::openssl_failed("communicate over TLS");
  ERR_clear_error();
  return fail(ErrorCode::kInvalid, fmt::format("could not verify the server's certificate: {}",
                                               X509_verify_cert_error_string(verification)));
}

Status TlsSession::encrypt(std::string_view plain) {
  ERR_clear_error();
  size_t written = 0;
  if (!plain.empty() && !SSL_write_ex(ssl_.get(), plain.data(), plain.size(), &written))
    return auth::openssl_failed("communicate over TLS");
  return {};
}

void TlsSession::finish() { SSL_shutdown(ssl_.get()); }
bool TlsSession::is_established() const { return SSL_is_init_finished(ssl_.get()); }
bool TlsSession::has_output() const { return BIO_ctrl_pending(SSL_get_wbio(ssl_.get())) > 0; }

std::string TlsSession::take_output() {
  std::string output(BIO_ctrl_pending(SSL_get_wbio(ssl_.get())), '\0');
  size_t size = 0;
  BIO_read_ex(SSL_get_wbio(ssl_.get()), output.data(), output.size(), &size);
  return output;
}

Status TlsClientStream::flush() {
  return session_.has_output() ? send_all(socket_, as_bytes(session_.take_output())) : Status();
}

Status TlsClientStream::receive_records() {
  Bytes received(kTlsRecordBytes);
  HELIUM_ASSIGN(const size_t size, recv_some(socket_, received, timeout_));
  HELIUM_ASSIGN(const std::string plain, session_.decrypt(as_text(received).substr(0, size)));
  unread_ += plain;
  return flush();
}

Status TlsClientStream::handshake() {
  HELIUM_TRY(flush());
  while (!session_.is_established()) HELIUM_TRY(receive_records());
  return {};
}

Status TlsClientStream::send(std::string_view bytes) {
  HELIUM_TRY(session_.encrypt(bytes));
  return flush();
}

Result<size_t> TlsClientStream::receive(MutableByteView space) {
  while (unread_.empty()) HELIUM_TRY(receive_records());
  const size_t size = std::min(space.size(), unread_.size());
  std::memcpy(space.data(), unread_.data(), size);
  unread_.erase(0, size);
  return size;
}

}  // namespace helium::http
