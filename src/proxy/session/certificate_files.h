// CertificateFiles reads the operator's certificate and key, so that the proxy can load renewed ones while it runs.
//
// A proxy that root starts gives up its privileges, and could then not read a key that only root may read, such as
// certbot's. In that case the root helper (common/io/root_helper.h) opens the two files.

#pragma once

#include <string>

#include "common/base/result.h"

namespace helium::proxy {

// The contents of the two PEM files.
struct CertificatePair {
  std::string chain, key;
  friend bool operator==(const CertificatePair&, const CertificatePair&) = default;
};

// Not thread safe.
class CertificateFiles {
 public:
  // Forks if this process is root, so call it before any other thread exists.
  static Result<CertificateFiles> open(std::string certificate_path, std::string key_path);

  // Opens both paths again, so that replaced files and symbolic links are followed. Returns the errors of file I/O.
  Result<CertificatePair> read() const;

 private:
  CertificateFiles() = default;

  std::string certificate_path_, key_path_;
};

}  // namespace helium::proxy
