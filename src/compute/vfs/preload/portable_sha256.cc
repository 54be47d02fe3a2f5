// Defines hmac_sha256() for the code in common/pg that the preloaded library shares with the daemons.

#include "compute/vfs/preload/portable_sha256.h"

namespace helium {

Sha256::Digest hmac_sha256(ByteView key, std::initializer_list<ByteView> parts) {
  return vfs::portable_hmac_sha256(key, parts);
}

}  // namespace helium
