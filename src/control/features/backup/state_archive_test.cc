// Goal: after an upload has succeeded, the store yields exactly that state, whatever happened to earlier uploads.
// Method: writers upload a real control.db to a store in memory, and the download is compared with the original.
#include "control/features/backup/state_archive.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <random>

#include "common/object_store/memory_store.h"
#include "control/store/record_store.h"

namespace helium::backup {
namespace {

class StateArchive : public testing::Test {
 protected:
  using Bodies = std::map<std::string, std::string>;

  void SetUp() override { ASSERT_TRUE(records_.open(":memory:", true)); }

  void write(const std::string& id, const std::string& body) {
    ASSERT_TRUE(records_.commit(std::nullopt, {{"note", id, "", body}}));
    expected_[id] = body;
    if (body.empty()) expected_.erase(id);
  }
  Result<state::Revision> upload(StateWriter& writer, uint32_t incarnation = 1) {
    return writer.upload(store_, key_, incarnation, records_, now_);
  }
  Bodies download() {
    Bodies bodies;
    const DownloadedState downloaded = download_state(store_, key_).value();
    for (const state::RecordChanges& changes : downloaded.changes) {
      for (const state::Document& document : changes.removed) bodies.erase(document.id);
      for (const state::Document& document : changes.written) bodies[document.id] = document.body;
    }
    return bodies;
  }
  std::vector<ObjectInfo> objects() { return store_.list("").value(); }

  MemoryStore store_;
  state::RecordStore records_;
  const ClusterKey key_ = new_cluster_key(std::string(32, 'a'));
  StateWriter writer_;
  state::UnixMillis now_ = 1;
  Bodies expected_;
};

TEST_F(StateArchive, ChangesAreUploadedAsDiffsUntilTheFullStateIsTenMinutesOld) {
  write("a", "1");
  ASSERT_TRUE(upload(writer_));
  ASSERT_TRUE(upload(writer_));
  EXPECT_EQ(objects().size(), 1u);
  write("b", "2");
  ASSERT_TRUE(upload(writer_));
  EXPECT_TRUE(objects().back().key.ends_with(".diff"));
  EXPECT_EQ(download(), expected_);
  now_ += 600'000;
  write("a", "");
  ASSERT_TRUE(upload(writer_));
  EXPECT_TRUE(objects().back().key.ends_with(".full"));
  EXPECT_EQ(download(), expected_);
}

TEST_F(StateArchive, EarlierStatesStayIfTheNewestCannotBeRead) {
  StateWriter second;
  write("a", "1");
  ASSERT_TRUE(upload(writer_) && upload(second));
  ASSERT_TRUE(store_.put(objects().back().key, Bytes(100), PutMode::kReplace));
  EXPECT_FALSE(second.remove_earlier_objects(store_));
  EXPECT_EQ(objects().size(), 2u);
}

TEST_F(StateArchive, TheErrorForAReplacedKeyNamesTheObjectThatCouldBeForged) {
  ASSERT_TRUE(retire_cluster_key(store_, key_));
  EXPECT_TRUE(download_state(store_, key_).error().hint.contains(objects().at(0).key));
}

TEST_F(StateArchive, AMissingOrDamagedObjectIsAnErrorAndNotAnOlderState) {
  EXPECT_EQ(download_state(store_, key_).error().code, ErrorCode::kNotFound);
  for (const char* body : {"1", "2"}) {
    write("a", body);
    ASSERT_TRUE(upload(writer_));
  }
  EXPECT_TRUE(download_state(store_, new_cluster_key(std::string(32, 'b'))).error().hint.contains(key_.cluster_id));
  const std::string full = objects().front().key;
  ASSERT_TRUE(store_.remove(full));
  EXPECT_TRUE(download_state(store_, key_).error().message.contains(full));
  ASSERT_TRUE(upload(writer_));  // The writer notices the loss, although nothing has changed.
  EXPECT_EQ(download(), expected_);
  ASSERT_TRUE(store_.put(objects().back().key, as_bytes("damaged"), PutMode::kReplace));
  EXPECT_EQ(download_state(store_, key_).error().code, ErrorCode::kCorrupt);
}

TEST_F(StateArchive, SurvivesTwoWritersAndPutsThatFailOrArriveLate) {
  std::mt19937 random(7);
  StateWriter other;
  std::map<std::string, Bytes> late;
  bool fails = false;
  store_.after_put = [&](std::string_view key) -> Status {
    return fails ? fail(ErrorCode::kUnavailable, std::string(key)) : Status();
  };
  for (uint32_t step = 0; step < 400; ++step) {
    SCOPED_TRACE(step);
    now_ += 20'000;
    write(std::to_string(random() % 8), random() % 4 == 0 && step > 0 ? "" : std::to_string(step));
    fails = random() % 5 == 0;
    const Result<state::Revision> uploaded = upload(random() % 10 == 0 ? other : writer_, 1 + step / 150);
    fails = false;
    if (!uploaded) {
      if (const std::string key = uploaded.error().message; random() % 2 == 0) {
        late[key] = store_.get(key).value();
        ASSERT_TRUE(store_.remove(key));
      }
      continue;
    }
    for (const auto& [key, bytes] : std::exchange(late, {})) (void)store_.put(key, bytes, PutMode::kIfAbsent);
    ASSERT_EQ(download(), expected_);
    ASSERT_LE(objects().size(), 24u);
  }
}

}  // namespace
}  // namespace helium::backup
