#include "proxy/session/tls.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "common/auth/random.h"
#include "common/io/durable_file.h"

namespace helium::proxy {
namespace {

constexpr long kDaySeconds = 86'400;
constexpr long kCaDays = 7300;
constexpr long kLeafDays = 820;  // Apple's libraries accept at most 825 days

struct OpenSslFree {
  void operator()(BIO* p) const { BIO_free(p); }
  void operator()(EVP_PKEY* p) const { EVP_PKEY_free(p); }
  void operator()(X509* p) const { X509_free(p); }
  void operator()(X509_EXTENSION* p) const { X509_EXTENSION_free(p); }
};
template <typename T>
using Owned = std::unique_ptr<T, OpenSslFree>;

struct Identity {
  Owned<EVP_PKEY> key;
  Owned<X509> certificate;
};

std::unexpected<Error> openssl_failed(std::string_view what, std::string hint = {}) {
  char reason[256];
  ERR_error_string_n(ERR_get_error(), reason, sizeof(reason));
  ERR_clear_error();
  return fail(ErrorCode::kInvalid, fmt::format("could not {}: {}", what, reason), std::move(hint));
}

// Creates a key and a certificate. If `issuer` is null, the certificate is self-signed.
Result<Identity> issue(const std::string& name, long days, const Identity* issuer,
                       std::vector<std::pair<int, std::string>> extensions) {
  Identity identity{Owned<EVP_PKEY>(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256")), Owned<X509>(X509_new())};
  if (issuer == nullptr) issuer = &identity;
  X509* const x = identity.certificate.get();
  bool ok = identity.key && x && X509_set_version(x, X509_VERSION_3) && X509_set_pubkey(x, identity.key.get()) &&
            ASN1_INTEGER_set_uint64(X509_get_serialNumber(x), load<uint64_t>(auth::random_bytes(8).data())) &&
            X509_gmtime_adj(X509_getm_notBefore(x), -kDaySeconds) &&
            X509_gmtime_adj(X509_getm_notAfter(x), days * kDaySeconds) &&
            X509_NAME_add_entry_by_txt(X509_get_subject_name(x), "CN", MBSTRING_ASC,
                                       reinterpret_cast<const uint8_t*>(name.c_str()), -1, -1, 0) &&
            X509_set_issuer_name(x, X509_get_subject_name(issuer->certificate.get()));
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer->certificate.get(), x, nullptr, nullptr, 0);
  extensions.emplace_back(NID_subject_key_identifier, "hash");
  for (const auto& [nid, value] : extensions) {
    const Owned<X509_EXTENSION> extension(ok ? X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str()) : nullptr);
    ok = extension && X509_add_ext(x, extension.get(), -1);
  }
  if (!ok || X509_sign(x, issuer->key.get(), EVP_sha256()) <= 0) return openssl_failed("create a TLS certificate");
  return identity;
}

Status write_pem(const std::filesystem::path& path, BIO* memory) {
  char* text = nullptr;
  const long size = BIO_get_mem_data(memory, &text);
  return write_durable(path, as_bytes(std::string_view(text, static_cast<size_t>(size))));
}

// The certificate is written last, so that its presence implies that the key exists.
Status make_ca(const std::filesystem::path& dir) {
  HELIUM_ASSIGN(const Identity ca, issue("Helium CA " + auth::random_password().substr(0, 8), kCaDays, nullptr,
                                         {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
                                          {NID_key_usage, "critical,keyCertSign"}}));
  const Owned<BIO> key(BIO_new(BIO_s_mem())), certificate(BIO_new(BIO_s_mem()));
  if (!PEM_write_bio_PrivateKey(key.get(), ca.key.get(), nullptr, nullptr, 0, nullptr, nullptr) ||
      !PEM_write_bio_X509(certificate.get(), ca.certificate.get())) {
    return openssl_failed("encode the key and certificate of the proxy's CA");
  }
  HELIUM_TRY(write_pem(dir / "ca.key", key.get()));
  return write_pem(dir / "ca.crt", certificate.get());
}

Result<Identity> read_ca(const std::filesystem::path& dir) {
  const Owned<BIO> key(BIO_new_file((dir / "ca.key").c_str(), "r")),
      certificate(BIO_new_file((dir / "ca.crt").c_str(), "r"));
  Identity ca;
  if (key) ca.key.reset(PEM_read_bio_PrivateKey(key.get(), nullptr, nullptr, nullptr));
  if (certificate) ca.certificate.reset(PEM_read_bio_X509(certificate.get(), nullptr, nullptr, nullptr));
  if (ca.key && ca.certificate && X509_check_private_key(ca.certificate.get(), ca.key.get())) return ca;
  return openssl_failed(fmt::format("read the proxy's CA in '{}'", dir.string()),
                        "Delete ca.crt to make the proxy create a new CA, then give the new ca.crt to your clients.");
}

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
  if (domain.empty() || domain.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.") != std::string::npos) {
    return fail(ErrorCode::kInvalid, fmt::format("invalid domain '{}'", domain), "Use only a-z, 0-9, '-' and '.'.");
  }
  if (::access((dir / "ca.crt").c_str(), F_OK) != 0 && errno == ENOENT) HELIUM_TRY(make_ca(dir));
  HELIUM_ASSIGN(const Identity ca, read_ca(dir));
  const std::string names = fmt::format("DNS:*.{0},DNS:{0},DNS:localhost,IP:127.0.0.1,IP:::1", domain);
  HELIUM_ASSIGN(const Identity leaf, issue("Helium proxy", kLeafDays, &ca,
                                           {{NID_subject_alt_name, names},
                                            {NID_key_usage, "critical,digitalSignature"},
                                            {NID_ext_key_usage, "serverAuth"},
                                            {NID_authority_key_identifier, "keyid"}}));
  const std::shared_ptr<SSL_CTX> context = new_tls_context();
  if (!SSL_CTX_use_cert_and_key(context.get(), leaf.certificate.get(), leaf.key.get(), nullptr, 1)) {
    return openssl_failed("load the proxy's own TLS certificate");
  }
  return with_channel_binding(context);
}

Result<Tls> tls_from_files(const std::string& certificate, const std::string& key) {
  const std::shared_ptr<SSL_CTX> context = new_tls_context();
  if (SSL_CTX_use_certificate_chain_file(context.get(), certificate.c_str()) != 1) {
    return openssl_failed(fmt::format("read the TLS certificate '{}'", certificate));
  }
  if (SSL_CTX_use_PrivateKey_file(context.get(), key.c_str(), SSL_FILETYPE_PEM) != 1 ||
      !SSL_CTX_check_private_key(context.get())) {
    return openssl_failed(fmt::format("read the TLS private key '{}'", key));
  }
  return with_channel_binding(context);
}

}  // namespace helium::proxy
