#include "proxy/session/tls.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "common/auth/certificates.h"

namespace helium::proxy {
namespace {

int choose_protocol(SSL*, const uint8_t** chosen, uint8_t* chosen_size, const uint8_t* offered, unsigned size, void*) {
  static constexpr uint8_t kSupportedProtocols[] = "\x0apostgresql\x08http/1.1";
  const int found = SSL_select_next_proto(const_cast<uint8_t**>(chosen), chosen_size, kSupportedProtocols,
                                          sizeof(kSupportedProtocols) - 1, offered, size);
  return found == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

std::shared_ptr<SSL_CTX> new_tls_context() {
  SSL_CTX* const context = SSL_CTX_new(TLS_server_method());
  CHECK(context != nullptr);
  SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_IGNORE_UNEXPECTED_EOF);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_mode(context,
                   SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(context, 1);
  SSL_CTX_set_alpn_select_cb(context, choose_protocol, nullptr);
  return {context, SSL_CTX_free};
}

Result<Tls> with_channel_binding(std::shared_ptr<SSL_CTX> context) {
  X509* const certificate = SSL_CTX_get0_certificate(context.get());
  int nid = NID_undef;
  X509_get_signature_info(certificate, &nid, nullptr, nullptr, nullptr);
  const EVP_MD* const digest = nid == NID_md5 || nid == NID_sha1 ? EVP_sha256() : EVP_get_digestbynid(nid);
  Bytes binding(EVP_MAX_MD_SIZE);
  unsigned size = 0;
  if (digest == nullptr || !X509_digest(certificate, digest, reinterpret_cast<uint8_t*>(binding.data()), &size)) {
    return fail(ErrorCode::kInvalid, "the TLS certificate's signature algorithm does not support channel binding",
                "Use a certificate that is signed with ECDSA or RSA.");
  }
  binding.resize(size);
  return Tls{std::move(context), std::move(binding)};
}

}  // namespace

Result<Tls> tls_from_own_ca(const std::filesystem::path& dir, const std::string& domain) {
  HELIUM_ASSIGN(const auth::ServerCertificate leaf, auth::issue_server_certificate(dir, domain, "Helium proxy"));
  const std::shared_ptr<SSL_CTX> context = new_tls_context();
  if (!SSL_CTX_use_cert_and_key(context.get(), leaf.certificate.get(), leaf.key.get(), nullptr, 1)) {
    return auth::openssl_failed("load the proxy's own TLS certificate");
  }
  return with_channel_binding(context);
}

Result<Tls> tls_from_files(const std::string& certificate, const std::string& key) {
  const std::shared_ptr<SSL_CTX> context = new_tls_context();
  if (SSL_CTX_use_certificate_chain_file(context.get(), certificate.c_str()) != 1) {
    return auth::openssl_failed(fmt::format("read the TLS certificate '{}'", certificate));
  }
  if (SSL_CTX_use_PrivateKey_file(context.get(), key.c_str(), SSL_FILETYPE_PEM) != 1 ||
      !SSL_CTX_check_private_key(context.get())) {
    return auth::openssl_failed(fmt::format("read the TLS private key '{}'", key));
  }
  return with_channel_binding(context);
}

}  // namespace helium::proxy
