// The pageserver verifies with OpenSSL what the preloaded library has signed, so the two implementations must agree.

#include "compute/vfs/preload/portable_sha256.h"

#include <gtest/gtest.h>

namespace helium::vfs {
namespace {

TEST(PortableSha256, AgreesWithOpenSslForEverySizeAndSplit) {
  Bytes input(300);
  for (size_t i = 0; i < input.size(); ++i) input[i] = static_cast<std::byte>(i * 37 + 11);
  for (size_t size = 0; size <= input.size(); ++size) {
    const ByteView head = ByteView(input).first(size), tail = ByteView(input).subspan(size);
    EXPECT_EQ(PortableSha256().add(head).finish(), Sha256().add(head).finish()) << size;
    EXPECT_EQ(portable_hmac_sha256(head, {head, tail}), hmac_sha256(head, {input})) << size;
  }
}

}  // namespace
}  // namespace helium::vfs
