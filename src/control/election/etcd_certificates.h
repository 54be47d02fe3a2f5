// Issues the certificates with which etcd's members authenticate each other. They have P-256 keys and never expire, so
// a wrong clock cannot stop etcd. The functions do no I/O. Errors: kInvalid with OpenSSL's message.

#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/result.h"

namespace helium::election {

struct PemIdentity {
  std::string key, certificate;
};

Result<PemIdentity> create_etcd_ca();
// Returns a new key, and a certificate for a server and client at `host`, which is a name or an IP address.
Result<PemIdentity> issue_etcd_certificate(const PemIdentity& ca, const std::string& host, uint64_t serial_number);
// Returns a certificate revocation list (RFC 5280, section 5) as DER. etcd reads only its serial numbers, so `signer`
// need not be the CA.
Result<std::string> make_revocation_list(const PemIdentity& signer, const std::vector<uint64_t>& serial_numbers);

}  // namespace helium::election
