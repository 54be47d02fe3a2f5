#include "common/auth/node_tls.h"

#include <openssl/ssl.h>
#include <openssl/x509.h>

#include "common/base/check.h"

namespace helium::auth {
namespace {

void use_self_signed_certificate(SSL_CTX* context, const SecretKey& secret) {
  const std::shared_ptr<EVP_PKEY> key(
      EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, secret.bytes.data(), secret.bytes.size()), EVP_PKEY_free);
  const std::shared_ptr<X509> certificate(X509_new(), X509_free);
  CHECK(key && certificate);
  X509* const x509 = certificate.get();
  X509_NAME* const name = X509_get_subject_name(x509);
  // The last date means "no expiration" (RFC 5280, section 4.1.2.5).
  CHECK(X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, reinterpret_cast<const uint8_t*>("Helium node"), -1, -1,
                                   0) &&
        X509_set_issuer_name(x509, name) && ASN1_INTEGER_set(X509_get_serialNumber(x509), 1) &&
        ASN1_TIME_set_string(X509_getm_notBefore(x509), "700101000000Z") &&
        ASN1_TIME_set_string(X509_getm_notAfter(x509), "99991231235959Z") && X509_set_pubkey(x509, key.get()) &&
        X509_sign(x509, key.get(), nullptr) > 0 && SSL_CTX_use_cert_and_key(context, x509, key.get(), nullptr, 1));
}

}  // namespace

NodeTls make_node_tls(const std::optional<SecretKey>& key) {
  SSL_CTX* const context = SSL_CTX_new(TLS_method());
  CHECK(context != nullptr);
  CHECK(SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) && SSL_CTX_set1_groups_list(context, "X25519") &&
        SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256"));
  // A resumed session would skip the proof that the peer has its key.
  SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  // Request the peer's certificate, but accept any. OpenSSL still verifies the handshake's signature with its key.
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  SSL_CTX_set_cert_verify_callback(context, [](X509_STORE_CTX*, void*) { return 1; }, nullptr);
  if (key) use_self_signed_certificate(context, *key);
  return {context, SSL_CTX_free};
}

std::optional<PublicKey> peer_key_of(const SSL* connection) {
  const X509* const certificate = SSL_is_init_finished(connection) ? SSL_get0_peer_certificate(connection) : nullptr;
  const EVP_PKEY* const key = certificate ? X509_get0_pubkey(certificate) : nullptr;
  PublicKey result;
  size_t size = result.bytes.size();
  if (!key || EVP_PKEY_get_id(key) != EVP_PKEY_ED25519 || !EVP_PKEY_get_raw_public_key(key, result.bytes.data(), &size))
    return std::nullopt;
  return result;
}

}  // namespace helium::auth
