// The format of an encrypted object, which is a sequence of frames (docs/formats/encrypted_object.md).
//
//   offset  size  field
//        0     4  magic and format version, "HLE1"
//        4     8  id of the key
//       12    24  salt, which is random for each put
//       36     4  CRC-32C of the preceding bytes and the object's binding. It tells damage from a missing key.
//       40     n  the content, encrypted with AES-256-GCM
//     40+n    16  GCM tag
//
// Integers are little-endian. n is kFrameContentBytes, except in the last frame, where it is less and may be 0. The
// *binding* is the part of the object's name that the encryption authenticates. Nothing here performs I/O. The
// functions are thread safe. Source: NIST SP 800-38D, RFC 5869.

#pragma once

#include <array>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/object_store/encryption/aes_gcm.h"

namespace helium {

inline constexpr std::string_view kFrameMagic = "HLE1";
inline constexpr size_t kFrameHeaderBytes = 40, kFrameTagBytes = 16, kFrameContentBytes = 64 << 10;  // Stored.
inline constexpr size_t kFrameOverheadBytes = kFrameHeaderBytes + kFrameTagBytes;
inline constexpr size_t kFullFrameBytes = kFrameContentBytes + kFrameOverheadBytes;

struct EncryptionKey {
  uint64_t id = 0;
  std::array<std::byte, 32> secret{};
};

// Fills `to` from OpenSSL's generator for secrets.
void fill_with_random_bytes(MutableByteView to);

// Convert between the sizes of an object's content and of its frames. A stored size that no content has is returned
// as it is, so that the caller sees an object of the wrong size.
uint64_t encrypted_size(uint64_t content_bytes);
uint64_t decrypted_size(uint64_t stored_bytes);

// Returns the id of the key in the header with which `frames` begins. Errors: kCorrupt and kUnsupportedVersion.
Result<uint64_t> frame_key_id(std::string_view binding, ByteView frames);

// Encrypts or decrypts the frames of one put. Not thread safe.
class FrameCipher {
 public:
  // To decrypt, pass bytes that frame_key_id() has accepted. Without them, the cipher has a new salt.
  FrameCipher(const EncryptionKey& key, std::string_view binding, ByteView frames = {});

  // `frame` must be kFrameOverheadBytes larger than `content`. The frame's number is the nonce, so two different
  // results for one number must never both leave the process.
  void encrypt(uint64_t number, ByteView content, MutableByteView frame);
  // Decrypts consecutive frames, of which the first has this number, and fills `to` with their content from `offset`
  // on. Returns kCorrupt if any frame is not authentic, and otherwise kTruncated if they have too little content.
  Status decrypt(uint64_t number, ByteView frames, size_t offset, MutableByteView to);

 private:
  const std::array<std::byte, kFrameHeaderBytes> header_;
  AesGcm cipher_;
};

Bytes encrypt_object(const EncryptionKey& key, std::string_view binding, ByteView content);
// Errors: kCorrupt and kUnsupportedVersion.
Result<Bytes> decrypt_object(const EncryptionKey& key, std::string_view binding, ByteView object);

}  // namespace helium
