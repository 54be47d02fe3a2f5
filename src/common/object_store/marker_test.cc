// Goal: only one of a cluster's directories can write to the store, and the original never locks itself out.
// Method: single scenarios, and a seeded model with several processes, failing requests, copies and planted bugs.

#include "common/object_store/marker.h"

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <random>
#include <utility>

#include "common/base/check.h"
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "common/object_store/memory_store.h"

namespace helium {
namespace {

// Cluster directories in a temporary directory, which share one store.
class MarkerRig {
 public:
  MarkerRig() {
    // Prefer memory, because every record is synced.
    std::string name = std::string(::access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp") + "/helium-marker-XXXXXX";
    CHECK(mkdtemp(name.data()) != nullptr);
    root_ = name;
    std::filesystem::create_directory(path("original"));
  }
  ~MarkerRig() { std::filesystem::remove_all(root_); }

  std::filesystem::path path(const std::string& name) const { return root_ / name; }
  // With an interval of 0, a renewal is always due.
  std::shared_ptr<Marker> renewer() const {
    return std::make_shared<Marker>(
        store, Marker::Options{.cluster = {"c1", path("original").string()}, .interval = std::chrono::milliseconds(0)});
  }
  std::shared_ptr<Marker> process(const std::string& name = "original", bool is_store_inside = false) const {
    return std::make_shared<Marker>(store, Marker::Options{{"c1", path(name).string()}, is_store_inside});
  }
  void copy(const std::string& from, const std::string& to) const {
    std::filesystem::remove_all(path(to));
    std::filesystem::copy(path(from), path(to), std::filesystem::copy_options::recursive);
  }
  void move(const std::string& from, const std::string& to) const { std::filesystem::rename(path(from), path(to)); }

  std::shared_ptr<MemoryStore> store = std::make_shared<MemoryStore>();

 private:
  std::filesystem::path root_;
};

bool is_fenced(const Status& status) { return !status && status.error().code == ErrorCode::kFenced; }

TEST(Marker, TheGoldenFileIsRead) {
  const MarkerRecord record{.version = {2, 17},
                            .previous = {2, 16},
                            .dir = "/srv/my helium",
                            .dir_identity = "1234@1790000000.000000005",
                            .nonce = 0x0123456789abcdef,
                            .store_id = 0xfedcba9876543210,
                            .time = Timestamp(std::chrono::seconds(1790000100)),
                            .interval = std::chrono::seconds(10)};
  if (const char* dir = std::getenv("HELIUM_WRITE_GOLDEN")) {
    ASSERT_TRUE(write_durable(std::filesystem::path(dir) / "marker_v1", as_bytes(encode_marker(record))));
  }
  const std::string golden = read_text_file(source_path("tests/compat/marker_v1")).value();
  EXPECT_EQ(decode_marker(golden).value(), record);
  EXPECT_EQ(encode_marker(record), golden);
  for (size_t i = 0; i < golden.size(); ++i) {
    std::string damaged = golden;
    damaged[i] ^= 1;
    EXPECT_FALSE(decode_marker(damaged)) << i;
  }
}

TEST(Marker, ACopyOfAStoppedClusterCanReadButChangesNothing) {
  MarkerRig rig;
  ASSERT_TRUE(fenced_store(rig.store, rig.process())->put("a", as_bytes("1"), PutMode::kReplace));
  rig.copy("original", "copy");
  const auto before = *rig.store->list("");
  const auto copy = fenced_store(rig.store, rig.process("copy"));
  const std::vector<std::string> keys{"a"};
  EXPECT_TRUE(copy->get("a"));
  EXPECT_TRUE(is_fenced(copy->put("b", {}, PutMode::kIfAbsent)));
  EXPECT_TRUE(is_fenced(copy->put_from("b", 0, [](uint64_t, MutableByteView) { return Status(); })));
  EXPECT_TRUE(is_fenced(copy->copy("a", "b")));
  EXPECT_TRUE(is_fenced(copy->remove("a")));
  EXPECT_TRUE(is_fenced(copy->remove_many(keys)));
  EXPECT_EQ(*rig.store->list(""), before);
  EXPECT_TRUE(rig.process("copy", true)->check()) << "a store inside the directory is copied with it";
}

TEST(Marker, EachNodeHasItsOwnMarkerUntilItIsRevoked) {
  MarkerRig rig;
  const auto node = [&](uint64_t id, const std::string& dir) {
    std::filesystem::create_directory(rig.path(dir));
    return Marker(rig.store, {.cluster = {"c1", rig.path(dir).string()}, .node = id});
  };
  ASSERT_TRUE(rig.store->put("claims/a/1", as_bytes("helium claim 1\nowner c1/1 /elsewhere\n"), PutMode::kIfAbsent));
  ASSERT_TRUE(node(2, "b").check()) << "the claims of another node do not make this one a copy";
  ASSERT_TRUE(node(3, "c").check());
  EXPECT_EQ(list_node_markers(*rig.store, "c1").value(), (std::vector<uint64_t>{2, 3}));
  EXPECT_FALSE(read_marker(*rig.store, "c1").value());
  rig.copy("b", "copy");
  EXPECT_TRUE(is_fenced(node(2, "copy").check()));

  for (int repeat = 0; repeat < 2; ++repeat) ASSERT_TRUE(revoke_marker(*rig.store, "c1", 2));
  EXPECT_TRUE(is_fenced(node(2, "b").check()));
  EXPECT_TRUE(node(3, "c").check());
}

TEST(Marker, ACopyOfAClusterWithoutAMarkerDoesNotBecomeTheOwner) {
  MarkerRig rig;
  const auto put_claim = [&](const std::string& key, const std::string& cluster, const std::string& dir) {
    const std::string text =
        fmt::format("helium claim 1\nowner {}/1 {}\n", cluster, encode_dir(rig.path(dir).string()));
    ASSERT_TRUE(rig.store->put("claims/" + key, as_bytes(text), PutMode::kIfAbsent));
  };
  put_claim("a/00000001", "c1", "copy");
  put_claim("a/00000002", "c1", "original");
  put_claim("b/00000001", "c2", "copy");
  rig.copy("original", "copy");
  EXPECT_TRUE(is_fenced(rig.process("copy")->check()));
  EXPECT_TRUE(rig.process()->check());
  EXPECT_TRUE(is_fenced(rig.process("copy")->check()));
}

TEST(Marker, ARenamedDirectoryStaysTheOwner) {
  MarkerRig rig;
  ASSERT_TRUE(rig.process()->renew());
  rig.move("original", "renamed");
  EXPECT_TRUE(rig.process("renamed")->check());
}

TEST(Marker, ATakeoverFencesTheRunningOriginal) {
  MarkerRig rig;
  const auto original = rig.process();
  ASSERT_TRUE(original->renew());
  EXPECT_EQ(marker_silence_timeout(**read_marker(*rig.store, "c1")), std::chrono::seconds(22));
  std::filesystem::create_directory(rig.path("restored"));
  EXPECT_TRUE(is_fenced(rig.process("restored")->check()));
  EXPECT_EQ(rig.process("restored")->take_over().value(), 2u);
  EXPECT_TRUE(is_fenced(original->check()));
  EXPECT_TRUE(is_fenced(original->renew()));
  EXPECT_TRUE(rig.process("restored")->check());
}

TEST(Marker, OfTwoConcurrentTakeoversOneWins) {
  MarkerRig rig;
  std::filesystem::create_directory(rig.path("other"));
  bool has_interrupted = false;
  rig.store->before = [&](MemoryStore::Operation operation, std::string_view) {
    if (operation == MemoryStore::Operation::kPut && !std::exchange(has_interrupted, true)) {
      EXPECT_TRUE(rig.process("other")->take_over());
    }
    return Status();
  };
  EXPECT_EQ(rig.process()->take_over().error().code, ErrorCode::kExists);
  EXPECT_TRUE(is_fenced(rig.process()->check()));
}

TEST(Marker, ALostStoreGetsANewIdAndOldRecordsAreRemoved) {
  MarkerRig rig;
  for (int i = 0; i < 30; ++i) ASSERT_TRUE(rig.process()->renew());
  EXPECT_LT(rig.store->list("")->size(), 10u);
  const uint64_t store_id = rig.process()->newest_local().value()->store_id;
  rig.store = std::make_shared<MemoryStore>();
  ASSERT_TRUE(rig.process()->renew());
  EXPECT_NE(read_marker(*rig.store, "c1").value()->store_id, store_id);
}

TEST(Marker, PeriodicRenewalsRarelyList) {
  MarkerRig rig;
  int lists = 0;
  rig.store->before = [&](MemoryStore::Operation operation, std::string_view) {
    lists += operation == MemoryStore::Operation::kList;
    return Status();
  };
  const auto marker = rig.renewer();
  for (int i = 0; i < 60; ++i) ASSERT_TRUE(marker->renew_if_due());
  EXPECT_LE(lists, 31);
  EXPECT_EQ(read_marker(*rig.store, "c1").value()->version.counter, 60u);
  EXPECT_LE(rig.store->list("")->size(), 12u);
}

TEST(Marker, EachPeriodicRenewalNoticesANewOwnerAndALostStore) {
  for (int renewals = 2; renewals < 9; ++renewals) {
    for (const std::string_view event : {"takeover", "image", "loss"}) {
      MarkerRig rig;
      const auto marker = rig.renewer();
      for (int i = 0; i < renewals; ++i) ASSERT_TRUE(marker->renew_if_due());
      const uint64_t store_id = marker->newest_local().value()->store_id;
      rig.copy("original", "copy");
      if (event == "loss") {
        const auto objects = rig.store->list("").value();
        for (const ObjectInfo& object : objects) ASSERT_TRUE(rig.store->remove(object.key));
        ASSERT_TRUE(marker->renew_if_due());
        EXPECT_NE(marker->newest_local().value()->store_id, store_id);
        continue;
      }
      const auto other = rig.process("copy", true);
      ASSERT_TRUE(event == "image" ? other->renew().has_value() : other->take_over().has_value());
      for (int i = 0; i < 3; ++i) EXPECT_TRUE(is_fenced(marker->renew_if_due())) << event << renewals;
      EXPECT_TRUE(other->check());
    }
  }
}

enum class MarkerBug {
  kNone,
  kIgnoresDirectory,  // The owner's directory is not compared.
  kDoesNotRenew,      // The original keeps running without adding records.
  kLosesLocalRecord,  // A record reaches the store without being durable on the disk.
};

// Returns the first violation, or an empty string.
std::string run_marker_model(uint64_t seed, MarkerBug bug) {
  MarkerRig rig;
  std::mt19937_64 random(seed);
  const auto one_in = [&](uint64_t n) { return random() % n == 0; };
  std::vector<std::shared_ptr<Marker>> processes{rig.renewer(), rig.renewer(), rig.renewer()};
  std::string violation;
  int depth = 0;
  bool has_faults = false;
  const auto step = [&] {
    ++depth;
    std::shared_ptr<Marker>& slot = processes[random() % processes.size()];
    if (one_in(5)) slot = rig.renewer();
    const std::shared_ptr<Marker> process = slot;
    if (is_fenced(one_in(4) ? process->check() : one_in(3) ? process->renew() : process->renew_if_due()))
      violation = "the original is fenced";
    --depth;
  };
  rig.store->before = [&](MemoryStore::Operation, std::string_view) -> Status {
    if (has_faults && depth < 3 && one_in(8)) step();
    return has_faults && one_in(15) ? fail(ErrorCode::kUnavailable, "the request failed") : Status();
  };
  rig.store->after_put = [&](std::string_view) {
    return has_faults && one_in(6) ? fail(ErrorCode::kTimeout, "lost response") : Status();
  };
  CHECK(rig.process()->renew().has_value());
  const uint64_t store_id = rig.process()->newest_local().value()->store_id;
  for (int round = 0; round < 6 && violation.empty(); ++round) {
    has_faults = true;
    for (int i = 0; i < 8; ++i) step();
    has_faults = false;
    rig.copy("original", "copy");
    if (!is_fenced(rig.process("copy", bug == MarkerBug::kIgnoresDirectory)->check())) violation = "a copy may write";
    if (bug != MarkerBug::kDoesNotRenew && is_fenced(rig.process()->renew())) violation = "the original is fenced";
    if (bug == MarkerBug::kLosesLocalRecord) rig.copy("copy", "original");
    // The copy now appears at the original's path, like an old image of the machine.
    rig.move("original", "away");
    rig.move("copy", "original");
    if (!is_fenced(rig.process()->check())) violation = "an old image may write";
    rig.move("original", "copy");
    rig.move("away", "original");
    if (rig.process()->newest_local().value()->store_id != store_id) violation = "a healthy store counts as lost";
  }
  return violation;
}

TEST(MarkerModel, OnlyTheOriginalMayWrite) {
  for (uint64_t seed = 0; seed < 30; ++seed) ASSERT_EQ(run_marker_model(seed, MarkerBug::kNone), "") << "seed " << seed;
}

TEST(MarkerModel, FindsEveryPlantedBug) {
  for (const MarkerBug bug : {MarkerBug::kIgnoresDirectory, MarkerBug::kDoesNotRenew, MarkerBug::kLosesLocalRecord})
    EXPECT_NE(run_marker_model(1, bug), "") << "bug " << static_cast<int>(bug);
}

}  // namespace
}  // namespace helium
