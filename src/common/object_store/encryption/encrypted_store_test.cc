#include <gtest/gtest.h>

#include <random>

#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "common/object_store/encryption/test_support.h"

namespace helium {
namespace {

class Encryption : public ::testing::Test, protected EncryptionRig {
 protected:
  static std::string noise(size_t size) {
    std::string text(size, 0);
    std::ranges::generate(text, std::minstd_rand(size));
    return text;
  }
  bool is_detected(const std::string& name, ByteView forged) {
    EXPECT_TRUE(bucket->put(name, forged, PutMode::kReplace));
    return read(name).starts_with(to_string(ErrorCode::kCorrupt));
  }
  void expect_key_error(std::string_view message) {
    const auto error_in = [](const auto& result) { return result ? Error() : result.error(); };
    const auto before = bucket->list("").value();
    for (const Error& error : {error_in(process()->get(wal)), error_in(put(wal + "2", "x"))}) {
      EXPECT_EQ(error.code, ErrorCode::kUnavailable);
      EXPECT_TRUE(error.message.contains(message)) << error.message;
    }
    EXPECT_TRUE(bucket->list("").value() == before);
  }
  void lose(const std::string& prefix) {
    const auto objects = bucket->list(prefix).value();
    for (const ObjectInfo& object : objects) ASSERT_TRUE(bucket->remove(object.key));
  }
};

TEST_F(Encryption, TheGoldenFilesAreRead) {
  key_file = parse_wrapping_keys("helium-key-1-00112233445566778899aabbccddeeff-"
                                 "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n");
  ASSERT_TRUE(bucket->put("keys/" + tenant + "/0000000112345678-6551c31b43dfdc32",
                          read_file(source_path("tests/compat/data_key_v1.bin")).value(), PutMode::kReplace));
  ASSERT_TRUE(
      bucket->put(layer, read_file(source_path("tests/compat/encrypted_object_v1.bin")).value(), PutMode::kReplace));
  EXPECT_TRUE(read(layer) == std::string(65536, 'x') + "end");
}

TEST_F(Encryption, AllRangesAtTheEdgesOfFramesAreRead) {
  const std::vector<size_t> edges{0, 1, 65535, 65536, 65537, 131072, 131073};
  const auto store = process();
  for (const size_t size : edges) {
    const std::string text = noise(size);
    ASSERT_TRUE(store->put_from(wal, size, [&](uint64_t offset, MutableByteView to) {
      std::memcpy(to.data(), &text[offset], to.size());
      return Status();
    }));
    EXPECT_TRUE(read(wal) == text && store->size(wal) == size && store->list("")->at(0).size == size) << size;
    for (const size_t offset : edges) {
      for (const size_t length : edges) {
        Bytes part(length);
        const Status status = store->get_range(wal, offset, part);
        EXPECT_TRUE(offset + length <= size ? status && as_text(part) == text.substr(offset, length)
                                            : !status && status.error().code == ErrorCode::kTruncated)
            << size << " " << offset << " " << length;
      }
    }
  }
}

TEST_F(Encryption, EveryChangeAndCutIsDetected) {
  for (const size_t size : {0, 30, 65536, 65566}) {
    ASSERT_TRUE(put(wal, noise(size)));
    Bytes object = bucket->get(wal).value();
    for (size_t at = 0; at < object.size(); at += at > 90 && at < 65000 ? 499 : 1) {
      ASSERT_TRUE(is_detected(wal, ByteView(object).first(at))) << size << " cut at " << at;
      object[at] ^= std::byte(1 << at % 8);
      ASSERT_TRUE(is_detected(wal, object)) << size << " changed at " << at;
      ASSERT_FALSE(process()->get_range(wal, at / kFullFrameBytes * kFrameContentBytes, {})) << size << " " << at;
      object[at] ^= std::byte(1 << at % 8);
    }
    EXPECT_FALSE(is_detected(wal, object));
    object.emplace_back();
    EXPECT_TRUE(is_detected(wal, object));
  }
}

TEST_F(Encryption, SwappedFramesAndObjectsAreDetected) {
  const std::string text = noise(140'000);
  ASSERT_TRUE(put(layer, text));
  Bytes mixed = bucket->get(layer).value();
  ASSERT_TRUE(put(layer, text));
  Bytes object = bucket->get(layer).value();
  for (const std::string& name : {wal, "tenants/" + tenant + "/layers/2/00-ff__01.8000000900000002",
                                  "tenants/" + tenant + "/layers/1/00-ff__02.8000000100000002",
                                  "tenants/" + std::string(32, 'b') + "/layers/1/00-ff__01.8000000100000002"})
    EXPECT_TRUE(is_detected(name, object)) << name;
  // An attacker can correct the header's checksum, so the cipher must depend on the name too.
  const DataKey key = process()->keys().current(tenant).value();
  EXPECT_TRUE(FrameCipher(key, binding_of(layer), object).decrypt(0, object, 0, {}));
  EXPECT_FALSE(FrameCipher(key, wal, object).decrypt(0, object, 0, {}));
  EXPECT_TRUE(is_detected(layer, as_bytes(text)));
  std::copy_n(object.begin(), kFullFrameBytes, mixed.begin());
  EXPECT_TRUE(is_detected(layer, mixed));
  std::swap_ranges(&object[0], &object[kFullFrameBytes], &object[kFullFrameBytes]);
  EXPECT_TRUE(is_detected(layer, object));
}

TEST_F(Encryption, ALayerIsCopiedInsideTheStoreUnlessItsKeyIsOld) {
  const std::string copy = "tenants/" + tenant + "-1-2/layers/2/00-ff__01.80000001ffffffff", text(5 << 20, 'x');
  ASSERT_TRUE(put(layer, text) && process()->copy(layer, copy));
  EXPECT_TRUE(as_text(*bucket->get(copy)) == as_text(*bucket->get(layer)) && read(copy) == text);
  const uint64_t id = process()->keys().add(tenant).value().id;
  ASSERT_TRUE(process()->copy(layer, copy));
  EXPECT_TRUE(process()->key_id_of(copy) == id && read(copy) == text);
  ASSERT_TRUE(
      is_detected(layer, ByteView(bucket->get(layer).value()).first(70 * kFullFrameBytes + kFrameOverheadBytes)));
  EXPECT_FALSE(process()->rewrite(layer)) << "a truncated object must not become valid";
}

TEST_F(Encryption, ContentThatChangesDuringAnUploadIsNotSentTwice) {
  struct RetryingStore : MemoryStore {
    Status put_from(std::string_view name, uint64_t size, const ContentReader& read) override {
      HELIUM_TRY(MemoryStore::put_from(name, size, read));
      return MemoryStore::put_from(name, size, read);
    }
  };
  bucket = std::make_shared<RetryingStore>();
  for (const int change : {0, 1}) {
    int value = 0;
    const Status status = process()->put_from(layer, 70'000, [&](uint64_t, MutableByteView to) {
      std::memset(to.data(), value += change, to.size());
      return Status();
    });
    EXPECT_EQ(status.has_value(), change == 0);
  }
}

TEST_F(Encryption, AnUnusableKeyGivesARetryableErrorAndChangesNothing) {
  ASSERT_TRUE(put(wal, "content"));
  key_file = WrappingKeys{derive_wrapping_key(as_bytes("wrong"))};
  expect_key_error("the cluster key does not decrypt");
  EXPECT_FALSE(put("wal/" + std::string(32, 'b') + "/1/segment", "x")) << "a new project must not get a key";
  key_file = wrapping_keys_in("/nonexistent")();
  expect_key_error("could not read the store key file");
  key_file = test_wrapping_keys();
  const std::string name = bucket->list("keys/" + tenant)->at(0).key;
  const Bytes key = bucket->get(name).value();
  ASSERT_TRUE(bucket->put(name, ByteView(key).first(90), PutMode::kReplace));
  expect_key_error("is damaged");
  lose(name);
  expect_key_error("is missing");
  ASSERT_TRUE(bucket->put(name, key, PutMode::kReplace));
  EXPECT_EQ(read(wal), "content");
}

TEST_F(Encryption, AWriterUploadsLostKeysButNotErasedOnes) {
  const auto writer = process();
  for (const char* lost : {"nothing", "keys/", ""}) {
    lose(lost);
    for (const std::string& name : {wal, std::string("markers/1")}) {
      ASSERT_TRUE(writer->put(name, as_bytes("content"), PutMode::kReplace));
      EXPECT_EQ(read(name), "content");
    }
  }
  ASSERT_TRUE(process()->keys().erase(tenant));
  EXPECT_FALSE(writer->put(wal, {}, PutMode::kReplace) || writer->get(wal) || writer->keys().add(tenant));
  EXPECT_TRUE(writer->keys().list(tenant)->wrappings.empty());
  expect_key_error("was erased");
}

TEST_F(Encryption, AWriterUploadsALostOlderVersionButNotARetiredOne) {
  const auto writer = process();
  ASSERT_TRUE(writer->put(wal, as_bytes("content"), PutMode::kReplace));
  for (const uint64_t version : {2, 3}) {
    ASSERT_TRUE(process()->keys().add(tenant));
    lose(bucket->list("keys/" + tenant)->at(0).key);
    ASSERT_NE(read(wal), "content");
    ASSERT_TRUE(writer->put(layer, {}, PutMode::kReplace));
    EXPECT_EQ(read(wal), "content");

    ASSERT_TRUE(process()->rewrite(wal) && process()->keys().retire_before(tenant, version));
    ASSERT_TRUE(writer->put(layer, {}, PutMode::kReplace));
    EXPECT_EQ(writer->keys().list(tenant)->wrappings.size(), 1u);
  }
  ASSERT_TRUE(process()->keys().erase(tenant));
  EXPECT_EQ(bucket->list("keys/" + tenant)->size(), 1u);
}

TEST_F(Encryption, APutThatOutlivesItsKeyAndItsWriterIsRefusedButNotLost) {
  const auto daemon = process();
  ASSERT_TRUE(daemon->put(wal, as_bytes("content"), PutMode::kReplace));
  const uint64_t id = daemon->key_id_of(wal).value();
  EXPECT_FALSE(process()->keys().reinstate(tenant, id));
  ASSERT_TRUE(process()->keys().add(tenant) && process()->keys().retire_before(tenant, 2));
  EXPECT_TRUE(read(wal).contains("was retired")) << read(wal);
  ASSERT_TRUE(daemon->put(layer, {}, PutMode::kReplace));
  EXPECT_FALSE(daemon->get(wal)) << "a retired key must not stay in memory";

  ASSERT_TRUE(process()->keys().reinstate(tenant, id));
  EXPECT_EQ(read(wal), "content");
  ASSERT_TRUE(process()->keys().erase(tenant));
  EXPECT_TRUE(bucket->list("keys/retired-")->empty());
}

TEST_F(Encryption, ARetirementLeavesAKeyThatItCannotUnwrap) {
  ASSERT_TRUE(process()->put(wal, as_bytes("content"), PutMode::kReplace));
  const std::string name = bucket->list("keys/" + tenant)->at(0).key;
  ASSERT_TRUE(process()->keys().add(tenant));
  std::string foreign = name;  // The name ends with the id of the wrapping key.
  foreign.back() = foreign.back() == 'e' ? 'f' : 'e';
  ASSERT_TRUE(bucket->put(foreign, as_bytes("wrapped"), PutMode::kReplace) && bucket->remove(name));
  ASSERT_TRUE(process()->keys().retire_before(tenant, 2));
  EXPECT_TRUE(bucket->get(foreign));
}

TEST_F(Encryption, ASlowPutRestoresItsKeyEvenIfItsResponseIsLost) {
  for (const bool is_response_lost : {false, true}) {
    bucket = std::make_shared<MemoryStore>();
    bool has_rotated = false;
    bucket->after_put = [&](std::string_view name) -> Status {
      if (name != wal || std::exchange(has_rotated, true)) return {};
      EXPECT_TRUE(process()->keys().add(tenant) && process()->keys().retire_before(tenant, 2));
      return is_response_lost ? fail(ErrorCode::kUnavailable, "timeout") : Status();
    };
    EncryptedStore writer(bucket, test_wrapping_keys, /*slow_put=*/std::chrono::minutes(0));
    EXPECT_EQ(writer.put(wal, as_bytes("content"), PutMode::kIfAbsent).has_value(), !is_response_lost);
    EXPECT_EQ(read(wal), "content");
    EXPECT_EQ(data_key_version(writer.key_id_of(wal).value()), is_response_lost ? 1u : 2u);
  }
}

TEST_F(Encryption, AnUnknownNameAmongTheKeysIsIgnored) {
  ASSERT_TRUE(bucket->put("keys/cluster/x", {}, PutMode::kReplace));
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(process()->put("markers/1", as_bytes("content"), PutMode::kReplace));
  EXPECT_EQ(read("markers/1"), "content");
}

TEST_F(Encryption, AWriterReplacesADamagedKey) {
  const auto writer = process();
  for (const std::string& name : {wal, std::string("markers/1")}) {
    ASSERT_TRUE(writer->put(name, as_bytes("content"), PutMode::kReplace));
    ASSERT_TRUE(bucket->put(bucket->list("keys/" + key_owner_of(name))->at(0).key, Bytes(90), PutMode::kReplace));
    ASSERT_TRUE(writer->put(name + "2", {}, PutMode::kReplace));
    EXPECT_EQ(read(name), "content");
  }
}

TEST_F(Encryption, ForgedNamesRemoveNoKeyAndHideNoRotation) {
  ASSERT_TRUE(put(wal, "content"));
  ASSERT_TRUE(bucket->put("keys/" + tenant + "/ffffffff00000000-0000000000000000", {}, PutMode::kReplace));
  const uint64_t id = process()->keys().add(tenant).value().id;
  EXPECT_EQ(process()->keys().current(tenant).value().id, id);

  const std::string erased = "keys/" + tenant + "/erased-0000000000000000";
  key_file->push_back(derive_wrapping_key(as_bytes("new")));
  bucket->after_put = [&](std::string_view name) {
    return name == erased ? Status() : bucket->put(erased, {}, PutMode::kReplace);
  };
  for (int attempt = 0; attempt < 2; ++attempt) EXPECT_FALSE(process()->keys().rewrap(tenant));
  EXPECT_EQ(read(wal), "content");
}

TEST_F(Encryption, ALateCleanupLeavesTheWrappingsOfTheNextRotation) {
  const EncryptionKey second = derive_wrapping_key(as_bytes("2")), third = derive_wrapping_key(as_bytes("3"));
  ASSERT_TRUE(put(wal, "content"));
  key_file->push_back(second);
  ASSERT_TRUE(process()->keys().rewrap(tenant));
  const ListedKeys listed = process()->keys().list(tenant).value();
  key_file = WrappingKeys{second, third};
  ASSERT_TRUE(process()->keys().rewrap(tenant));
  key_file = WrappingKeys{second};
  ASSERT_TRUE(process()->keys().remove_old_wrappings(tenant, listed));
  EXPECT_EQ(process()->keys().list(tenant)->wrappings.begin()->second, std::set({second.id, third.id}));
}

TEST_F(Encryption, AFailedReadDoesNotMakeAStoreSeemPlain) {
  ASSERT_TRUE(put("markers/1", "marker"));
  lose("keys/");
  EXPECT_TRUE(seems_encrypted(*bucket).value());
  bucket->before = [](MemoryStore::Operation operation, std::string_view) {
    return operation == MemoryStore::Operation::kGet ? fail(ErrorCode::kUnavailable, "timeout") : Status();
  };
  EXPECT_FALSE(seems_encrypted(*bucket).has_value());
}

// The first put of a project takes several requests. Each half of a rotation runs before any of them.
TEST_F(Encryption, AKeyThatIsCreatedDuringARotationGetsTheNewWrapping) {
  const EncryptionKey old_key = key_file->front(), new_key = derive_wrapping_key(as_bytes("new"));
  constexpr int kRequests = 20;
  for (int begin = 0; begin < kRequests; ++begin) {
    for (int finish = begin; finish < kRequests; ++finish) {
      bucket = std::make_shared<MemoryStore>();
      key_file = WrappingKeys{old_key};
      ASSERT_TRUE(put("markers/1", "marker"));
      int request = 0;
      bool is_rotating = false;
      const auto run = [&](const WrappingKeys& keys) {
        key_file = keys;
        const auto owners = process()->keys().list_owners().value();
        for (const auto& [owner, listed] : owners)
          EXPECT_TRUE(keys.size() == 2 ? process()->keys().rewrap(owner)
                                       : process()->keys().remove_old_wrappings(owner, listed));
      };
      bucket->before = [&](MemoryStore::Operation, std::string_view) {
        if (std::exchange(is_rotating, true)) return Status();
        if (request == begin) run({old_key, new_key});
        if (request++ == finish) run({new_key});
        is_rotating = false;
        return Status();
      };
      ASSERT_TRUE(put(wal, "content") || put(wal, "content")) << begin << " " << finish;
      while (request < kRequests) ASSERT_TRUE(bucket->size(wal));
      ASSERT_EQ(read(wal), "content") << begin << " " << finish;
    }
  }
}

}  // namespace
}  // namespace helium
