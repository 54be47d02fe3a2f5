#include "control/election/etcd_certificates.h"

#include <gtest/gtest.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

namespace helium::election {
namespace {

std::shared_ptr<X509> parse_certificate(const PemIdentity& identity) {
  const std::shared_ptr<BIO> text(BIO_new_mem_buf(identity.certificate.c_str(), -1), BIO_free);
  return {PEM_read_bio_X509(text.get(), nullptr, nullptr, nullptr), X509_free};
}

TEST(EtcdCertificates, AMemberIsValidOnlyForItsHostAndItsCa) {
  const PemIdentity ca = create_etcd_ca().value();
  const auto member = parse_certificate(issue_etcd_certificate(ca, "10.0.0.2", 7).value());
  EXPECT_EQ(X509_verify(member.get(), X509_get0_pubkey(parse_certificate(ca).get())), 1);
  EXPECT_NE(X509_verify(member.get(), X509_get0_pubkey(parse_certificate(create_etcd_ca().value()).get())), 1);
  EXPECT_EQ(X509_check_ip_asc(member.get(), "10.0.0.2", 0), 1);
  EXPECT_EQ(X509_check_ip_asc(member.get(), "10.0.0.3", 0), 0);
  EXPECT_EQ(X509_check_ca(member.get()), 0);
  EXPECT_EQ(ASN1_INTEGER_get(X509_get0_serialNumber(member.get())), 7);
}

}  // namespace
}  // namespace helium::election
