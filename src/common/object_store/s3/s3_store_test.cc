// Tests that every call terminates and returns a correct result, whatever the server or the network does. The tests use
// a server with fault injection. tests/integration/storage/test_s3.py covers the error messages for wrong options.

#include "common/object_store/s3/s3_store.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <thread>

#include "common/object_store/open_store.h"
#include "common/object_store/s3/s3_responses.h"
#include "common/object_store/s3/s3_signature.h"
#include "common/object_store/s3/s3_test_support.h"

namespace helium {
namespace {

using namespace std::chrono_literals;

TEST(S3Signature, IsThatOfTheExampleInTheSpecification) {
  s3::Request get{.method = "GET", .path = "/test.txt"};
  get.headers = {{"host", "examplebucket.s3.amazonaws.com"},
                 {"range", "bytes=0-9"},
                 {"x-amz-content-sha256", s3::digest({})->sha256}};
  s3::sign(get, {"EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}, "us-east-1", 1369353600);
  EXPECT_TRUE(
      get.headers["authorization"].ends_with("=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"));
}

TEST(S3Responses, ATruncatedListingIsAnError) {
  const std::string_view xml =
      "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a&amp;</Key><Size>7</Size>"
      "</Contents></ListBucketResult>";
  EXPECT_EQ(s3::parse_list_page(xml).value().objects, (std::vector<ObjectInfo>{{"a&", 7}}));
  for (size_t size = 0; size < xml.size(); ++size) EXPECT_FALSE(s3::parse_list_page(xml.substr(0, size))) << size;
  EXPECT_FALSE(s3::parse_list_page("<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"));
  EXPECT_FALSE(s3::parse_list_page("<!DOCTYPE a []>" + std::string(xml)));
}

class S3 : public ::testing::Test {
 protected:
  void SetUp() override {
    reopen();
    ASSERT_EQ(error_text(put("a", "0123456789")), "");
  }
  void reopen() { store_ = S3Store::create(location_, limits_).value(); }
  static std::string server_eval(const std::string& expression) { return TestS3Server::shared().eval(expression); }
  Status put(std::string_view key, std::string_view text, PutMode mode = PutMode::kReplace) {
    return store_->put(key, as_bytes(text), mode);
  }
  std::string text(std::string_view key) {
    const auto bytes = store_->get(key);
    return bytes ? std::string(as_text(*bytes)) : bytes.error().message;
  }

  StoreLocation location_ = TestS3Server::shared().fresh();
  s3::Limits limits_{.first_pause = 1ms, .multipart_from_bytes = 20, .part_bytes = 10, .keys_per_request = 2};
  std::unique_ptr<S3Store> store_;
  const std::string large_ = "three parts: two and a half";
};

TEST_F(S3, AFaultAtAnyRequestIsHiddenByRetries) {
  server_eval("set(part_min=10)");
  for (const std::string kind : {"503", "lost", "lost_as_500", "cut", "damaged_upload"}) {
    for (int skip = 0;; ++skip) {
      SCOPED_TRACE(kind + " at request " + std::to_string(skip));
      reopen();
      server_eval("inject('" + kind + "', skip=" + std::to_string(skip) + ")");
      ASSERT_EQ(error_text(put("b", "ours", PutMode::kIfAbsent)), "");
      ASSERT_EQ(code_of(put("b", "ours", PutMode::kIfAbsent)), ErrorCode::kExists);
      ASSERT_EQ(error_text(put("c", large_)), "");
      ASSERT_EQ(text("c"), large_);
      ASSERT_EQ(store_->list("").value(), (std::vector<ObjectInfo>{{"a", 10}, {"b", 4}, {"c", large_.size()}}));
      ASSERT_EQ(error_text(store_->remove_many(std::vector<std::string>{"b", "c"})), "");
      ASSERT_EQ(code_of(store_->size("b")), ErrorCode::kNotFound);
      if (server_eval("heal()") == "0") continue;
      ASSERT_GT(skip, 15);
      break;
    }
  }
}

TEST_F(S3, AShortOrShiftedRangeIsNeitherDataNorTheEnd) {
  for (const std::string kind : {"short_range", "shifted_range", "cut"}) {
    Bytes part(4);
    server_eval("inject('" + kind + "', times=2)");
    EXPECT_TRUE(store_->get_range("a", 3, part));
    EXPECT_EQ(as_text(part), "3456");
    server_eval("inject('" + kind + "', times=6)");
    EXPECT_EQ(code_of(store_->get_range("a", 3, part)), ErrorCode::kUnavailable);
    EXPECT_EQ(server_eval("heal()"), "0");
  }
}

TEST_F(S3, AChecksumMismatchIsRetriedAndThenAnError) {
  server_eval("inject('damaged_answer', times=7)");
  EXPECT_EQ(code_of(store_->get("a")), ErrorCode::kCorrupt);
  EXPECT_EQ(text("a"), "0123456789");
}

TEST_F(S3, AnErrorWithStatus200FailsAndLeavesNoParts) {
  server_eval("set(part_min=10), inject('failure_in_200', 'POST .*(uploadId|delete)', times=None)");
  EXPECT_EQ(code_of(put("a", large_)), ErrorCode::kUnavailable);
  EXPECT_EQ(server_eval("len(uploads)"), "0");
  EXPECT_EQ(code_of(store_->remove_many(std::vector<std::string>{"a"})), ErrorCode::kUnavailable);
  EXPECT_EQ(text("a"), "0123456789");
}

TEST_F(S3, AMissingBucketOrAWebServerIsNotAMissingObject) {
  for (const char* change : {"set(bucket='another')", "inject('web_page', times=None)"}) {
    server_eval(change);
    Bytes part(1);
    for (const auto code :
         {code_of(store_->get("a")), code_of(store_->size("a")), code_of(store_->list("")), code_of(put("a", "")),
          code_of(store_->get_range("a", 0, part)), code_of(store_->check(30s))}) {
      EXPECT_EQ(code, ErrorCode::kUnavailable) << change;
    }
  }
}

TEST_F(S3, ARefusalIsNotTriedAgain) {
  server_eval("inject('507', times=2)");
  EXPECT_EQ(code_of(put("a", "")), ErrorCode::kNoSpace);
  EXPECT_EQ(server_eval("heal()"), "1");
}

TEST_F(S3, AStallEndsTheAttemptAndADeadlineTheCall) {
  limits_.stall_timeout = 300ms;
  reopen();
  server_eval("inject('stall')");
  EXPECT_EQ(text("a"), "0123456789");
  limits_ = {.attempts = 1000, .stall_timeout = 1h, .deadline = 100ms};
  reopen();
  server_eval("inject('stall', times=None)");
  EXPECT_EQ(code_of(store_->get("a")), ErrorCode::kUnavailable);
}

TEST_F(S3, ConnectionsAreLimitedAndReused) {
  limits_.connections = 2;
  reopen();
  server_eval("set(connections=0)");
  std::vector<std::jthread> readers;
  for (int i = 0; i < 20; ++i) readers.emplace_back([&] { EXPECT_EQ(text("a"), "0123456789"); });
  readers.clear();
  EXPECT_LE(std::stoi(server_eval("connections")), 2);
}

TEST_F(S3, TheConnectionsOfABurstAreClosedWhenTheyAreIdle) {
  const auto descriptors = [] { return std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {}); };
  limits_.idle_timeout = 0ms;
  reopen();
  EXPECT_EQ(text("a"), "0123456789");
  const auto before = descriptors();
  std::vector<std::jthread> readers;
  for (int i = 0; i < 20; ++i) readers.emplace_back([&] { EXPECT_EQ(text("a"), "0123456789"); });
  readers.clear();
  EXPECT_LE(descriptors(), before);
}

TEST_F(S3, LargePutsLeaveConnectionsForReadsAndCanBeCanceled) {
  limits_ = {.connections = 2, .stall_timeout = 1h, .deadline = 1h};
  reopen();
  ASSERT_TRUE(store_->check(30s));
  server_eval("inject('stall', 'PUT', times=None)");
  const auto upload = [&] { EXPECT_EQ(code_of(put("b", std::string(1 << 20, 'x'))), ErrorCode::kCanceled); };
  const std::jthread one(upload), two(upload);
  while (server_eval("injected") == "0") std::this_thread::sleep_for(20ms);
  EXPECT_EQ(text("a"), "0123456789");
  store_->cancel();
}

TEST_F(S3, AServerThatWasUnavailableAtStartIsCheckedBeforeTheFirstPut) {
  int warnings = 0;
  const auto when_away = [&](const Error&) { ++warnings; };
  server_eval("inject('403', times=None)");
  EXPECT_FALSE(open_store(location_));
  const auto store = open_store(location_, when_away).value();
  server_eval("heal()");
  for (const std::string flaw : {"ignores_conditions", "refuses_conditions", "stale_lists"}) {
    server_eval("set(flaw='" + flaw + "')");
    EXPECT_EQ(code_of(store->put("a", {}, PutMode::kIfAbsent)), ErrorCode::kInvalid) << flaw;
    EXPECT_EQ(code_of(open_store(location_, when_away)), ErrorCode::kInvalid) << flaw;
  }
  server_eval("set(flaw=None)");
  EXPECT_EQ(code_of(store->put("a", {}, PutMode::kIfAbsent)), ErrorCode::kExists);
  EXPECT_EQ(warnings, 1);
  EXPECT_EQ(server_eval("len(objects)"), "1") << "the store must remove the objects that it wrote to check the server";
}

TEST_F(S3, KeysMayChangeUnderARunningStore) {
  server_eval("set(secret='next', session_token='a+b/c=')");
  EXPECT_EQ(code_of(store_->size("a")), ErrorCode::kIo);
  ::setenv("AWS_SECRET_ACCESS_KEY", "next", 1);
  ::setenv("AWS_SESSION_TOKEN", "a+b/c=", 1);
  EXPECT_EQ(store_->size("a"), 10u);
}

// The store has no keys of its own, and gets them from the server's instance metadata service.
class S3WithARole : public S3 {
 protected:
  void SetUp() override {
    server_eval("set(secret='not issued')");
    ::unsetenv("AWS_ACCESS_KEY_ID");
    ::unsetenv("AWS_SECRET_ACCESS_KEY");
    ::setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", (location_.s3.endpoint + "/").c_str(), 1);
    limits_.refresh_pause = 0ms;
    S3::SetUp();
  }
};

TEST_F(S3WithARole, ConcurrentRequestsShareOneSetOfKeys) {
  reopen();
  server_eval("issued.clear()");
  {
    std::vector<std::jthread> readers;
    for (int i = 0; i < 8; ++i) readers.emplace_back([&] { EXPECT_EQ(text("a"), "0123456789"); });
  }
  EXPECT_EQ(server_eval("len(issued)"), "1");
}

TEST_F(S3WithARole, KeysAreReplacedBeforeTheyExpireAndRetainedWhileTheServiceIsDown) {
  server_eval("set(key_lifetime_s=4, server_grace_s=3600) or issued.clear()");
  reopen();
  while (server_eval("len(issued)") != "2") {
    ASSERT_EQ(text("a"), "0123456789");
    std::this_thread::sleep_for(50ms);
  }
  EXPECT_EQ(server_eval("refused"), "0") << "the refresh must not wait for a refusal";
  server_eval("inject('503', '/latest/', times=None)");
  // The first failed refresh comes at half of the lifetime, and errors begin only at its end.
  Result<Bytes> read;
  while ((read = store_->get("a"))) std::this_thread::sleep_for(50ms);
  EXPECT_TRUE(error_text(read).ends_with("the instance metadata service reported an error (HTTP 503 SlowDown)"))
      << error_text(read);
  server_eval("heal()");
  EXPECT_EQ(text("a"), "0123456789");
}

TEST_F(S3WithARole, RevokedKeysAreReplacedOnceForARequest) {
  server_eval("issued.clear()");
  EXPECT_EQ(store_->size("a"), 10u);
  server_eval("inject('403', 'GET /helium', times=None)");
  EXPECT_EQ(code_of(store_->get("a")), ErrorCode::kIo);
  EXPECT_EQ(server_eval("len(issued)"), "2");
}

TEST(S3Keys, TheTokenGoesToAmazonOnlyIfTheBucketIsThere) {
  const auto endpoint_for = [](const char* s3_endpoint) {
    const StoreLocation location{"s3://helium", {.endpoint = s3_endpoint, .region = "north-1"}};
    return s3::token_service_endpoint({}, s3::parse_bucket(location).value());
  };
  EXPECT_EQ(endpoint_for("https://s3.north-1.amazonaws.com:443"), "https://sts.north-1.amazonaws.com");
  EXPECT_EQ(endpoint_for("https://s3.north-1.amazonaws.com.cn"), "https://sts.north-1.amazonaws.com.cn");
  EXPECT_EQ(endpoint_for("https://ceph.example.org:8443/"), "https://ceph.example.org:8443");
}

TEST(S3Keys, IssuedKeysCannotAddAHeader) {
  const auto parse = [](const std::string& token) {
    return s3::parse_instance_keys(R"({"AccessKeyId": "a", "SecretAccessKey": "b", "Token": ")" + token +
                                   R"(", "Expiration": "1970-01-02T00:00:01.5Z"})");
  };
  EXPECT_EQ(parse("c").value().expires_at, 86'401);
  EXPECT_FALSE(parse("c\\r\\nhost: x"));
  EXPECT_FALSE(s3::parse_instance_keys("[1]"));
}

}  // namespace
}  // namespace helium
