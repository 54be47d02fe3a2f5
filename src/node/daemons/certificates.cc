#include "node/daemons/certificates.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include "common/io/durable_file.h"
#include "node/daemons/etcd_daemon.h"

namespace helium::node {

std::map<std::string, int> find_expiring_certificates(const state::ClusterDir& cluster) {
  constexpr int kWarningDays = 14;
  const std::filesystem::path etcd = state::etcd::member_dir(cluster.dir());
  std::map<std::string, int> expiring;
  for (const std::filesystem::path& path : {std::filesystem::path(cluster.config.proxy.tls_cert),
                                            cluster.dir() / "proxy/ca.crt", etcd / "ca.crt", etcd / "member.crt"}) {
    const std::string text = read_text_file(path).value_or("");
    if (text.empty()) continue;
    const std::unique_ptr<BIO, decltype(&BIO_free)> input(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())),
                                                          BIO_free);
    const std::unique_ptr<X509, decltype(&X509_free)> certificate(
        PEM_read_bio_X509(input.get(), nullptr, nullptr, nullptr), X509_free);
    int days = 0, seconds = 0;
    if (!certificate || ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notAfter(certificate.get())) != 1 ||
        days < 0 || seconds < 0)
      expiring[path] = -1;
    else if (days < kWarningDays)
      expiring[path] = days;
  }
  ERR_clear_error();
  return expiring;
}

}  // namespace helium::node
