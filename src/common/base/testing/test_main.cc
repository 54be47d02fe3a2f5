// The main() of all unit test programs. It adds each test's processor time to the report that ./check reads.

#include <gmock/gmock.h>
#include <malloc.h>
#include <sys/times.h>
#include <unistd.h>

namespace {

// Includes the child processes that have been waited for.
double processor_seconds() {
  tms used{};
  ::times(&used);
  return static_cast<double>(used.tms_utime + used.tms_stime + used.tms_cutime + used.tms_cstime) /
         static_cast<double>(::sysconf(_SC_CLK_TCK));
}

class ProcessorTimeRecorder : public testing::EmptyTestEventListener {
  void OnTestEnd(const testing::TestInfo&) override {
    const double now = processor_seconds();
    testing::Test::RecordProperty("processor_seconds", std::to_string(now - counted_seconds_));
    counted_seconds_ = now;
  }

  double counted_seconds_ = 0;
};

}  // namespace

int main(int argc, char** argv) {
  // Many tests allocate whole WAL segments in a loop. Reusing that memory saves its page faults.
  ::mallopt(M_MMAP_THRESHOLD, 32 << 20);
  ::mallopt(M_TRIM_THRESHOLD, 256 << 20);
  testing::InitGoogleMock(&argc, argv);
  testing::UnitTest::GetInstance()->listeners().Append(new ProcessorTimeRecorder);
  return RUN_ALL_TESTS();
}
