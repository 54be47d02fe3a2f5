// Fuzzes redo of HEAP records. See fuzz_recorded.h.

#include "common/redo/testing/fuzz_recorded.h"

namespace {
const helium::redo::testing::RecordedFuzz& fuzz() {
  static const helium::redo::testing::RecordedFuzz fuzz({helium::pg::Rmgr::kHeap}, helium::redo::testing::kWorkloads);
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
