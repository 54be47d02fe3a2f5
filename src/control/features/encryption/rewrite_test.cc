#include "control/features/encryption/rewrite.h"

#include <gtest/gtest.h>

#include <atomic>

#include "common/object_store/encryption/test_support.h"

namespace helium::encryption {
namespace {

struct RewriteRig : EncryptionRig {
  RewriteRig() { EXPECT_TRUE(put(wal, "wal") && put(layer, "layer") && process()->keys().add(tenant)); }
  Result<RewriteResult> rewrite(std::chrono::hours later = kOldKeyRetention) {
    return rewrite_objects(*process(), owner, std::chrono::system_clock::now() + later,
                           {[&](size_t, size_t) { return progress; }, [&] { return live_timelines; }});
  }
  size_t key_count() { return process()->keys().list(owner)->wrappings.size(); }

  std::string owner = tenant;
  Status progress;
  std::set<std::string> live_timelines;
  const std::string indexes = "tenants/" + tenant + "/index/1/", tombstone = indexes + "00000001-ffffffffffffffff";
};

TEST(Rewrite, AnOldKeyStaysUntilLatePutsHaveBeenRewritten) {
  RewriteRig rig;
  const Bytes late = rig.bucket->get(rig.wal).value();
  EXPECT_EQ(rig.rewrite({}).value().rewritten_objects, 2u);
  EXPECT_EQ(rig.key_count(), 2u);
  ASSERT_TRUE(rig.bucket->put(rig.wal, late, PutMode::kReplace));
  EXPECT_EQ(rig.rewrite().value().rewritten_objects, 1u);
  EXPECT_EQ(rig.key_count(), 1u);
  EXPECT_EQ(rig.read(rig.wal), "wal");
}

TEST(Rewrite, ACrashBeforeAnyRequestLosesNothing) {
  for (int requests = 0, is_done = false; !is_done; ++requests) {
    RewriteRig rig;
    std::atomic<int> left = requests;
    rig.bucket->before = [&](MemoryStore::Operation, std::string_view) {
      return left-- > 0 ? Status() : fail(ErrorCode::kIo, "crash");
    };
    is_done = rig.rewrite().has_value();
    rig.bucket->before = nullptr;
    EXPECT_EQ(rig.read(rig.wal) + rig.read(rig.layer), "wallayer") << requests;
    EXPECT_TRUE(rig.rewrite() && rig.key_count() == 1) << requests;
    EXPECT_EQ(rig.read(rig.wal) + rig.read(rig.layer), "wallayer") << requests;
  }
}

TEST(Rewrite, ATimelineThatIsPurgedMeanwhileDoesNotComeBack) {
  for (const bool is_interrupted : {false, true}) {
    RewriteRig rig;
    const std::string sibling = "wal/" + rig.tenant + "/12/segment";
    ASSERT_TRUE(rig.put(sibling, "sibling"));
    rig.bucket->before = [&](MemoryStore::Operation operation, std::string_view name) -> Status {
      if (operation != MemoryStore::Operation::kPut || (name != rig.wal && name != rig.layer)) return {};
      HELIUM_TRY(rig.put(rig.tombstone, "deleted"));
      return rig.bucket->remove(name);
    };
    if (is_interrupted) rig.progress = fail(ErrorCode::kCanceled, "interrupted");
    EXPECT_EQ(rig.rewrite().has_value(), !is_interrupted);
    EXPECT_EQ(rig.process()->keys().list_objects_of(rig.tenant).value(), std::vector({rig.tombstone, sibling}));
  }
}

TEST(Rewrite, AStaleOrForgedTombstoneRemovesNothing) {
  RewriteRig live, overridden, forged;
  live.live_timelines = {"1"};
  ASSERT_TRUE(live.put(live.tombstone, "deleted") && overridden.put(overridden.tombstone, "deleted"));
  ASSERT_TRUE(overridden.put(overridden.indexes + "00000002-0000000000000001", "index"));
  ASSERT_TRUE(forged.bucket->put(forged.tombstone, Bytes(100), PutMode::kReplace));
  for (RewriteRig* rig : {&live, &overridden, &forged}) {
    EXPECT_EQ(rig->rewrite().has_value(), rig != &forged);
    EXPECT_EQ(rig->read(rig->wal) + rig->read(rig->layer), "wallayer");
  }
}

TEST(Rewrite, TheClustersOldKeyIsRetiredToo) {
  RewriteRig rig;
  rig.owner = kClusterKeyOwner;
  const std::vector<std::string> names{"audit/1", "markers/1", "tenants/" + rig.tenant + "/config/1"};
  for (const std::string& name : names) ASSERT_TRUE(rig.put(name, name));
  ASSERT_TRUE(rig.bucket->put("moves/1/complete", {}, PutMode::kReplace) && rig.process()->keys().add(rig.owner));
  EXPECT_TRUE(rig.rewrite({}).value().has_old_keys);
  EXPECT_EQ(rig.rewrite().value().rewritten_objects, names.size());
  EXPECT_EQ(rig.key_count(), 1u);
  for (const std::string& name : names) EXPECT_EQ(rig.read(name), name);
}

TEST(Rewrite, ADamagedObjectPreventsTheRemovalOfKeys) {
  RewriteRig rig;
  ASSERT_TRUE(rig.bucket->put(rig.wal, Bytes(100), PutMode::kReplace));
  EXPECT_FALSE(rig.rewrite());
  EXPECT_EQ(rig.key_count(), 2u);
}

}  // namespace
}  // namespace helium::encryption
