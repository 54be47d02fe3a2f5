// One object of the state's backup. Its content is compressed with Zstandard and encrypted with AES-256-GCM.
//
//   offset  size  field
//        0     8  magic, "HLMSTATE"
//        8     4  format version, 1
//       12     8  StateObject::base_sequence
//       20     8  StateObject::time
//       28     8  size of the text before compression
//       36    12  nonce
//       48     n  the compressed and encrypted text
//     48+n    16  GCM tag. It also covers the 48 bytes of the header and the object's key in the store.
//     64+n     4  CRC-32C of all preceding bytes. It tells a damaged object from a wrong key.
//
// Integers are little-endian. docs/formats/state_backup.md has the details. The functions are thread safe.
#pragma once

#include <compare>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/state/project.h"
#include "control/features/backup/cluster_key.h"

struct ZSTD_CCtx_s;

namespace helium::backup {

// Identifies an object among those of one cluster. The highest one is current.
struct StateObjectName {
  uint32_t incarnation = 0;
  uint64_t sequence = 0;  // It also increases from one incarnation to the next.
  bool is_full = false;   // If false, the object has only the changes since a full one.
  friend auto operator<=>(const StateObjectName&, const StateObjectName&) = default;
};

inline constexpr std::string_view kStatePrefix = "control/";
// Returns the object's key in the store, "control/CLUSTER/INCARNATION-SEQUENCE.full" or "….diff".
std::string state_object_key(std::string_view cluster_id, const StateObjectName& name);
// Parses the part of such a key after the last '/'.
std::optional<StateObjectName> parse_state_object_name(std::string_view text);

struct StateObject {
  uint64_t base_sequence = 0;  // The full object that the changes apply to. It is 0 in a full object.
  state::UnixMillis time = 0;  // When the state was read.
  std::string text;            // The result of state::encode_changes().
  friend bool operator==(const StateObject&, const StateObject&) = default;
};

// Returns kCorrupt for damaged bytes, kUnsupportedVersion for a later format, and kInvalid if the object was written
// with another key or under another name.
Result<StateObject> decode_state_object(const ClusterKey& key, const StateObjectName& name, ByteView bytes);

// Encodes an object whose text comes in pieces, and holds only the compressed form. Not thread safe.
class StateObjectEncoder {
 public:
  StateObjectEncoder();
  void add(std::string_view text) { compress(text, /*is_last=*/false); }
  size_t text_size() const { return text_size_; }
  // Call it once. It uses a random nonce, and returns kInvalid if the text is larger than 1 GiB.
  Result<Bytes> finish(const ClusterKey& key, const StateObjectName& name, uint64_t base_sequence,
                       state::UnixMillis time);

 private:
  void compress(std::string_view text, bool is_last);

  const std::shared_ptr<ZSTD_CCtx_s> context_;
  Bytes compressed_;
  size_t text_size_ = 0;
  const char* error_ = nullptr;
};

}  // namespace helium::backup
