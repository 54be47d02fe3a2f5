#include "proxy/session/certificate_files.h"

#include <fmt/format.h>
#include <unistd.h>

#include "common/io/root_helper.h"

namespace helium::proxy {
namespace {

constexpr size_t kPemBytesMax = 64 << 10;

Result<std::string> read_pem_file(const std::string& path) {
  HELIUM_ASSIGN(std::string text, read_granted_file(path));
  if (text.size() <= kPemBytesMax) return text;
  return fail(ErrorCode::kInvalid, fmt::format("'{}' is too large for a certificate or a key", path));
}

}  // namespace

Result<CertificateFiles> CertificateFiles::open(std::string certificate_path, std::string key_path) {
  CertificateFiles files;
  files.certificate_path_ = std::filesystem::absolute(certificate_path);
  files.key_path_ = std::filesystem::absolute(key_path);
  if (::geteuid() == 0) HELIUM_TRY(start_root_helper({files.certificate_path_, files.key_path_}));
  return files;
}

Result<CertificatePair> CertificateFiles::read() const {
  HELIUM_ASSIGN(std::string chain, read_pem_file(certificate_path_));
  HELIUM_ASSIGN(std::string key, read_pem_file(key_path_));
  return CertificatePair{std::move(chain), std::move(key)};
}

}  // namespace helium::proxy
