// Goal: specify the behaviour of RecordStore. Method: each test runs on a plain control.db and on a replica of etcd.
#include "control/store/record_store.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <map>
#include <memory>
#include <random>
#include <thread>

#include "common/base/testing/source_dir.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/process/process.h"
#include "control/store/etcd/client.h"
#include "control/store/etcd/external.h"
#include "control/store/etcd/replica.h"
#include "control/store/etcd/state_log.h"

namespace helium::state {
namespace {

// Opens connections to one state, which is empty at first and remembers removals for only a few revisions.
class SqliteStores {
 public:
  SqliteStores() {
    std::string pattern = std::filesystem::temp_directory_path() / "helium records XXXXXX";
    dir_ = mkdtemp(pattern.data());
  }
  ~SqliteStores() { std::filesystem::remove_all(dir_); }

  std::unique_ptr<RecordStore> open(const char* name = "control.db") const {
    auto store = std::make_unique<RecordStore>(8);
    EXPECT_TRUE(store->open(dir_ / name, true));
    return store;
  }
  std::unique_ptr<RecordStore> create_from(const std::vector<RecordChanges>& history) const {
    EXPECT_TRUE(create_control_db(dir_ / "copy.db", history));
    return open("copy.db");
  }

 protected:
  std::filesystem::path dir_;
};

// Opens replicas on the leader's machine. Each instance runs an etcd with one member.
class EtcdStores : public SqliteStores {
 public:
  EtcdStores() {
    const std::filesystem::path dir = etcd::member_dir(dir_);
    std::filesystem::create_directory(dir);
    files_ = {dir, dir / "etcd.pid", dir / "etcd.log"};
    const std::string client_url = std::string("unix://") + etcd::kClientSocket;
    EXPECT_TRUE(process::spawn_daemon(
        {"/usr/bin/env", "etcd", "--listen-client-urls=" + client_url, "--advertise-client-urls=" + client_url,
         "--listen-peer-urls=unix://peer:0", "--initial-advertise-peer-urls=unix://peer:0",
         "--initial-cluster=default=unix://peer:0", "--heartbeat-interval=10", "--election-timeout=100"},
        files_));
    for (int attempt = 0; !etcd::read_status(client()) && attempt < 3000; ++attempt) ::usleep(20'000);
    leader_ = etcd::campaign(client(), 1, std::chrono::hours(1)).value();
    epoch_file_ = etcd::share_epoch(dir_, leader_.epoch).value();
    RecordStore first;
    EXPECT_TRUE(first.open(dir_ / "control.db", true));
    EXPECT_TRUE(state::move_to_etcd(dir_, first));
  }
  ~EtcdStores() {
    process::signal_daemon(files_.pid_file, SIGKILL);
    process::wait_until_stopped(files_.pid_file, std::chrono::seconds(60));
  }

  etcd::Client client() const { return etcd::Client(dir_, std::chrono::seconds(60)); }
  const std::filesystem::path& dir() const { return dir_; }
  const etcd::Leader& leader() const { return leader_; }
  // Ignores `history`, and fills a new replica from etcd.
  std::unique_ptr<RecordStore> create_from(const std::vector<RecordChanges>& = {}, const char* name = "copy.db") const {
    auto store = std::make_unique<RecordStore>(8);
    EXPECT_TRUE(store->open(dir_ / name, true));
    EXPECT_TRUE(state::catch_up(dir_, *store));
    return store;
  }

 private:
  process::DaemonFiles files_;
  etcd::Leader leader_;
  Fd epoch_file_;
};

template <typename Stores>
class RecordStoreTest : public testing::Test {
 protected:
  std::string ids(const DocumentQuery& query) {
    std::string found;
    const std::vector<Document> documents = store_->select(query).value();
    for (const Document& each : documents) found += each.id;
    return found;
  }

  Stores stores_;
  const std::unique_ptr<RecordStore> store_ = stores_.open(), other_ = stores_.open();
};
using Implementations = testing::Types<SqliteStores, EtcdStores>;
TYPED_TEST_SUITE(RecordStoreTest, Implementations);

// A reader's copy of the state, by key.
using DocumentsByKey = std::map<std::string, Document>;

void remove_by_key(DocumentsByKey& copy, const Document& removal) {
  const std::string key = removal.key();
  std::erase_if(
      copy, [&](const auto& each) { return removal.kind.empty() ? each.first.starts_with(key) : each.first == key; });
}

void follow_changes(DocumentsByKey& copy, const RecordChanges& changes) {
  if (changes.is_complete) copy.clear();
  for (const Document& each : changes.removed) remove_by_key(copy, each);
  for (const Document& each : changes.written) copy[each.key()] = each;
}

TYPED_TEST(RecordStoreTest, ACommitFailsAsAWholeIfTheRevisionHasChanged) {
  RecordStore &store = *this->store_, &other = *this->other_;
  EXPECT_EQ(store.revision().value(), 0);
  EXPECT_EQ(store.commit(0, {{"a", "1", "", "x"}}).value(), 1);
  EXPECT_EQ(other.commit(0, {{"a", "1", "", "y"}, {"a", "2", "", "y"}}).error().code, ErrorCode::kExists);
  EXPECT_FALSE(other.commit(1, {{"a", "2", "", "y"}, Document()})) << "the second write is invalid";
  EXPECT_EQ(other.commit(1, {}).value(), 1);
  EXPECT_EQ(other.load_all()->written, (std::vector<Document>{{"a", "1", "", "x", 1}}));
}

TYPED_TEST(RecordStoreTest, AConditionCanBeLimitedToKinds) {
  RecordStore& store = *this->store_;
  ASSERT_EQ(store.commit({}, {{"a", "1", "t", "x"}, {"a", "2", "t", "x"}}).value(), 1);
  ASSERT_EQ(store.commit(1, {{"b", "1", "", "x"}}).value(), 2);
  EXPECT_FALSE(store.commit(1, {{"a", "1"}}, {"a", "b"}));
  EXPECT_EQ(store.commit(1, {{"a", "1"}}, {"a"}).value(), 3);
  EXPECT_FALSE(store.commit(2, {}, {"a"})) << "a removal is a change";
  EXPECT_EQ(store.commit(3, {Document::remove_all_of("t")}).value(), 4);
  EXPECT_FALSE(store.commit(3, {}, {"a"}));
}

TYPED_TEST(RecordStoreTest, DocumentsAreFoundByIdOwnerAndLabel) {
  RecordStore& store = *this->store_;
  ASSERT_TRUE(store.commit({}, {{"a", "1", "t", R"({"n":5})", 0, {"red", "big"}},
                                {"a", "2", "u", R"({"n":9})", 0, {"red"}},
                                {"a", "3", "t", "{}"},
                                {"b", "4", "t", "{}", 0, {"red"}}}));
  EXPECT_EQ(this->ids({.kind = "a"}), "321");
  EXPECT_EQ(this->ids({.kind = "a", .id = "2"}), "2");
  EXPECT_EQ(this->ids({.kind = "a", .owner = "t"}), "31");
  EXPECT_EQ(this->ids({.kind = "a", .label = "red"}), "21");
  EXPECT_EQ(this->ids({.kind = "a", .below = 3, .limit = 1}), "2");
  EXPECT_EQ(this->ids({.kind = "a", .skip = 1}), "21");
  EXPECT_EQ(this->ids({.kind = "a", .field_below = {{"n", 9}}}), "1");
  ASSERT_TRUE(store.commit({}, {{"a", "1", "t", "{}", 0, {"big"}}}));
  EXPECT_EQ(this->ids({.kind = "a", .label = "red"}), "2");
  ASSERT_TRUE(store.commit({}, {Document::remove_all_of("t"), {"a", "1", "t", "{}"}}));
  EXPECT_EQ(this->ids({.kind = "a"}) + this->ids({.kind = "b"}) + this->ids({.kind = "a", .label = "big"}), "12");
  EXPECT_EQ(store.select({.kind = "a", .id = "1"})->at(0).number, 5) << "numbers are not reused";
}

TYPED_TEST(RecordStoreTest, ConditionalCommitsLoseNoUpdate) {
  ASSERT_TRUE(this->store_->commit({}, {{"a", "1", "", "x"}}));
  const auto append = [](RecordStore& store) {
    for (int done = 0; done < 20;) {
      RecordChanges all = store.load_all().value();
      all.written.at(0).body += "x";
      done += store.commit(all.revision, all.written).has_value();
    }
  };
  std::jthread second([&] { append(*this->other_); });
  append(*this->store_);
  second.join();
  EXPECT_EQ(this->store_->load_all()->written.at(0).body.size(), 41u);
}

// Readers that follow the changes at different rates, and a store created from those changes, must equal a model.
TYPED_TEST(RecordStoreTest, ChangesSinceAnyRevisionLeadToTheCurrentState) {
  std::mt19937 random(1);
  DocumentsByKey model, copies[2];
  Revision revisions[2] = {};
  int complete_reads[2] = {};
  int64_t last_number = 0;
  std::vector<RecordChanges> history;
  for (int step = 1; step <= 120; ++step) {
    std::vector<Document> writes;
    for (size_t count = 1 + random() % 3; count > 0; --count) {
      const size_t id = random() % 9, action = random() % 10;
      const std::string owner = id % 3 == 0 ? "" : std::to_string(id % 3);
      Document write{id < 5 ? "a" : "b", std::to_string(id), owner, action < 7 ? std::to_string(step) : ""};
      if (action < 3) write.labels = {"one", std::to_string(step)};
      if (action == 9 && !owner.empty()) write = Document::remove_all_of(owner);
      writes.push_back(write);
      if (write.body.empty()) {
        remove_by_key(model, write);
      } else {
        write.number = model.contains(write.key()) ? model[write.key()].number : ++last_number;
        model[write.key()] = write;
      }
    }
    ASSERT_EQ(this->store_->commit(step - 1, writes).value(), step);
    for (const int reader : {0, 1}) {
      if (step % (reader == 0 ? 3 : 20) != 0) continue;
      const RecordChanges changes = this->other_->changes_since(revisions[reader]).value();
      follow_changes(copies[reader], changes);
      revisions[reader] = changes.revision;
      complete_reads[reader] += changes.is_complete;
      ASSERT_EQ(copies[reader], model) << "step " << step;
      if (reader == 0) history.push_back(decode_changes(encode_changes(changes)).value());
    }
  }
  EXPECT_EQ(complete_reads[0], 1);
  EXPECT_GT(complete_reads[1], 1) << "the slow reader must have met forgotten removals";
  const std::unique_ptr<RecordStore> copy = this->stores_.create_from(history);
  EXPECT_EQ(copy->load_all().value(), this->store_->load_all().value());
  EXPECT_EQ(copy->select({.kind = "a", .label = "one"}).value(),
            this->store_->select({.kind = "a", .label = "one"}).value());
}

using EtcdStoreTest = RecordStoreTest<EtcdStores>;

TEST_F(EtcdStoreTest, AnOldEpochChangesNeitherEtcdNorTheReplica) {
  ASSERT_TRUE(store_->commit({}, {{"a", "1", "", "x"}}));
  EXPECT_EQ(etcd::campaign(stores_.client(), 2, std::chrono::hours(1)).error().code, ErrorCode::kExists);
  ASSERT_TRUE(stores_.client().revoke_lease(stores_.leader().lease));
  EXPECT_EQ(store_->commit({}, {{"a", "2", "", "x"}}).error().code, ErrorCode::kUnavailable);
  ASSERT_TRUE(etcd::campaign(stores_.client(), 2, std::chrono::hours(1)));
  EXPECT_EQ(store_->commit({}, {{"a", "2", "", "x"}}).error().code, ErrorCode::kUnavailable);
  EXPECT_FALSE(etcd::confirm_leadership(stores_.dir()));
  EXPECT_FALSE(etcd::replace_snapshot(stores_.client(), stores_.leader().epoch, store_->load_all().value()));
  EXPECT_EQ(ids({.kind = "a"}), "1");
  EXPECT_EQ(stores_.create_from()->load_all().value(), store_->load_all().value());
}

TEST_F(EtcdStoreTest, ACommitThatOnlyEtcdHasIsAppliedBeforeTheNextOne) {
  ASSERT_TRUE(stores_.create_from()->commit({}, {{"a", "1", "", "x"}}));
  EXPECT_EQ(store_->commit(0, {{"a", "2", "", "x"}}).error().code, ErrorCode::kExists);
  EXPECT_EQ(store_->commit({}, {{"a", "3", "", "x"}}).value(), 2);
  EXPECT_EQ(ids({.kind = "a"}), "31");
}

TEST_F(EtcdStoreTest, AReplicaCatchesUpAcrossSnapshotsAndLargeCommits) {
  RecordStore slow;
  ASSERT_TRUE(slow.open(stores_.dir() / "slow.db", true));
  ASSERT_TRUE(store_->commit({}, {{"a", "removed", "", "x"}}));
  ASSERT_TRUE(state::catch_up(stores_.dir(), slow));
  ASSERT_TRUE(store_->commit({}, {{"a", "removed"}}));
  for (const char* id : {"1", "2"}) {
    ASSERT_TRUE(store_->commit({}, {{"a", id, "", "x"}}));
    ASSERT_TRUE(etcd::replace_snapshot(stores_.client(), stores_.leader().epoch, store_->load_all().value()));
  }
  ASSERT_TRUE(etcd::read_commits_after(stores_.client(), 1)->at(0).is_complete) << "the log must have been shortened";
  ASSERT_TRUE(store_->commit({}, {{"a", "large", "", std::string(1'600'000, 'x')}}));
  ASSERT_TRUE(state::catch_up(stores_.dir(), slow));
  EXPECT_TRUE(slow.load_all().value() == store_->load_all().value());
}

TEST_F(EtcdStoreTest, TheGoldenKeysAreReadAndWrittenAlike) {
  const auto golden = parse_json(read_text_file(source_path("tests/compat/etcd_v1.json")).value());
  etcd::Transaction transaction;
  for (const auto& each : golden.items()) transaction.on_success.push_back(etcd::put(each.key(), each.value()));
  ASSERT_TRUE(stores_.client().run(transaction));
  const std::vector<Document> expected{{"note", "b", "t1", "second", 2, {"x"}}, {"note", "c", "", "third", 3}};
  EXPECT_EQ(stores_.create_from()->load_all().value().written, expected);

  const RecordChanges commit = etcd::read_commits_after(stores_.client(), 7)->at(0);
  const std::string entry = etcd::encode_entry({8, 43, 0}, encode_changes(commit));
  EXPECT_EQ(entry, golden.at("helium/log/00000000000000000008").get<std::string>());
  const auto no_part = [](const std::string&) -> Result<std::string> { return fail(ErrorCode::kNotFound, ""); };
  for (size_t size = 0; size < entry.size(); ++size) EXPECT_FALSE(etcd::decode_entry(entry.substr(0, size), no_part));
  EXPECT_FALSE(etcd::decode_entry(etcd::encode_entry({9, 43, 0}, encode_changes(commit)), no_part));
}

TEST_F(EtcdStoreTest, AReplicaThatIsAheadOfEtcdIsReported) {
  const RecordChanges empty = store_->load_all().value();
  ASSERT_TRUE(store_->commit({}, {{"a", "1", "", "x"}}));
  ASSERT_TRUE(etcd::create_log(stores_.client(), stores_.leader().epoch, empty));
  EXPECT_EQ(store_->commit({}, {{"a", "2", "", "x"}}).error().code, ErrorCode::kCorrupt);
}

}  // namespace
}  // namespace helium::state
