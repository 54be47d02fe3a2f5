#include "control/election/etcd_certificates.h"

#include <arpa/inet.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <memory>
#include <utility>

#include "common/auth/certificates.h"
#include "common/base/ids.h"

namespace helium::election {
namespace {

std::shared_ptr<BIO> pem_reader(const std::string& text) {
  return {BIO_new_mem_buf(text.data(), static_cast<int>(text.size())), BIO_free};
}

// Either part of the result is null if it cannot be parsed.
std::pair<std::shared_ptr<EVP_PKEY>, std::shared_ptr<X509>> parse_identity(const PemIdentity& identity) {
  return {{PEM_read_bio_PrivateKey(pem_reader(identity.key).get(), nullptr, nullptr, nullptr), EVP_PKEY_free},
          {PEM_read_bio_X509(pem_reader(identity.certificate).get(), nullptr, nullptr, nullptr), X509_free}};
}

std::string written_bytes(BIO* memory) {
  char* text = nullptr;
  const long size = BIO_get_mem_data(memory, &text);
  return {text, static_cast<size_t>(size)};
}

// If `ca` is null, the certificate is self-signed.
Result<PemIdentity> issue_identity(const std::string& name, const PemIdentity* ca, uint64_t serial_number,
                                   const std::vector<std::pair<int, std::string>>& extensions) {
  const std::shared_ptr<EVP_PKEY> key(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free);
  const std::shared_ptr<X509> certificate(X509_new(), X509_free);
  const auto [issuer_key, issuer] = ca != nullptr ? parse_identity(*ca) : std::pair(key, certificate);
  X509* const x509 = certificate.get();
  // The last date means "no expiration" (RFC 5280, section 4.1.2.5).
  bool is_ok = key && x509 && issuer_key && issuer && X509_set_version(x509, X509_VERSION_3) &&
               X509_set_pubkey(x509, key.get()) &&
               ASN1_INTEGER_set_uint64(X509_get_serialNumber(x509), serial_number) &&
               ASN1_TIME_set_string(X509_getm_notBefore(x509), "700101000000Z") &&
               ASN1_TIME_set_string(X509_getm_notAfter(x509), "99991231235959Z") &&
               X509_NAME_add_entry_by_txt(X509_get_subject_name(x509), "CN", MBSTRING_ASC,
                                          reinterpret_cast<const uint8_t*>(name.c_str()), -1, -1, 0) &&
               X509_set_issuer_name(x509, X509_get_subject_name(issuer.get()));
  for (const auto& [nid, value] : extensions) {
    const std::shared_ptr<X509_EXTENSION> extension(X509V3_EXT_conf_nid(nullptr, nullptr, nid, value.c_str()),
                                                    X509_EXTENSION_free);
    is_ok = is_ok && extension && X509_add_ext(x509, extension.get(), -1);
  }
  const std::shared_ptr<BIO> key_text(BIO_new(BIO_s_mem()), BIO_free), text(BIO_new(BIO_s_mem()), BIO_free);
  if (!is_ok || X509_sign(x509, issuer_key.get(), EVP_sha256()) <= 0 || !PEM_write_bio_X509(text.get(), x509) ||
      !PEM_write_bio_PrivateKey(key_text.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr))
    return auth::openssl_failed("create a certificate for etcd");
  return PemIdentity{written_bytes(key_text.get()), written_bytes(text.get())};
}

}  // namespace

Result<PemIdentity> create_etcd_ca() {
  return issue_identity(
      "Helium etcd CA", nullptr, random_u64(),
      {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"}, {NID_key_usage, "critical,keyCertSign"}});
}

Result<PemIdentity> issue_etcd_certificate(const PemIdentity& ca, const std::string& host, uint64_t serial_number) {
  in_addr address{};
  const bool is_address = host.contains(':') || ::inet_pton(AF_INET, host.c_str(), &address) == 1;
  return issue_identity("Helium etcd member", &ca, serial_number,
                        {{NID_subject_alt_name, (is_address ? "IP:" : "DNS:") + host},
                         {NID_key_usage, "critical,digitalSignature"},
                         {NID_ext_key_usage, "serverAuth,clientAuth"}});
}

Result<std::string> make_revocation_list(const PemIdentity& signer, const std::vector<uint64_t>& serial_numbers) {
  const auto [key, issuer] = parse_identity(signer);
  const std::shared_ptr<X509_CRL> list(X509_CRL_new(), X509_CRL_free);
  const std::shared_ptr<ASN1_INTEGER> number(ASN1_INTEGER_new(), ASN1_INTEGER_free);
  bool is_ok = key && issuer && list && number && X509_CRL_set_version(list.get(), X509_CRL_VERSION_2) &&
               X509_CRL_set_issuer_name(list.get(), X509_get_subject_name(issuer.get())) &&
               X509_CRL_set1_lastUpdate(list.get(), X509_get0_notBefore(issuer.get()));
  for (const uint64_t each : serial_numbers) {
    X509_REVOKED* const entry = X509_REVOKED_new();
    is_ok = is_ok && entry && ASN1_INTEGER_set_uint64(number.get(), each) &&
            X509_REVOKED_set_serialNumber(entry, number.get()) &&
            X509_REVOKED_set_revocationDate(entry, X509_getm_notBefore(issuer.get())) &&
            X509_CRL_add0_revoked(list.get(), entry);
    if (!is_ok) X509_REVOKED_free(entry);
  }
  const std::shared_ptr<BIO> text(BIO_new(BIO_s_mem()), BIO_free);
  if (!is_ok || X509_CRL_sign(list.get(), key.get(), EVP_sha256()) <= 0 || !i2d_X509_CRL_bio(text.get(), list.get()))
    return auth::openssl_failed("create the revocation list for etcd");
  return written_bytes(text.get());
}

}  // namespace helium::election
