// Fuzzes what the other redo fuzzers do not cover: sequences, full-page images, SLRU pages and truncation of visibility
// maps. See fuzz_recorded.h.

#include "common/redo/testing/fuzz_recorded.h"

namespace {
using helium::pg::Rmgr;
const helium::redo::testing::RecordedFuzz& fuzz() {
  static const helium::redo::testing::RecordedFuzz fuzz(
      {Rmgr::kSeq, Rmgr::kXlog, Rmgr::kXact, Rmgr::kClog, Rmgr::kCommitTs, Rmgr::kMultixact, Rmgr::kSmgr},
      helium::redo::testing::kWorkloads);
  return fuzz;
}
}  // namespace

extern "C" int LLVMFuzzerInitialize(int*, char***) {
  fuzz();  // Load the samples now, so that loading does not count toward the first input's time.
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  fuzz().run(data, size);
  return 0;
}
