// Fixtures for pageserver_bench: synthetic WAL, an in-process pageserver, and a page service client. Any error
// terminates the program.

#pragma once

#include <fmt/format.h>

#include <random>

#include "common/io/disk.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/files/version_cache.h"
#include "pageserver/server/page_service_server.h"
#include "pageserver/testing/test_timeline.h"
#include "common/pg/wal/wal_build.h"

namespace helium::pageserver {

template <typename T>
T must(Result<T> result) {
  if (!result) {
    fmt::print(stderr, "pageserver_bench: {}\n", result.error().full_text());
    std::_Exit(1);
  }
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// Builds a synthetic WAL stream for one table, including page headers and checksums.
class SyntheticWal {
 public:
  // Adds an 8 kB image of an empty heap page whose free space is filled with row-like data.
  void add_page_image(uint32_t blkno) {
    Bytes page(pg::kBlockSize);
    pg::page_init(page, 0);
    fill(MutableByteView(page).subspan(pg::kPageHeaderSize));
    add(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, kRel, blkno, page));
  }
  // Adds a 100-byte record that inserts a row. A full page is reinitialized.
  void add_insert(uint32_t blkno, bool has_image = false) {
    rows_.resize(std::max<size_t>(rows_.size(), blkno + 1));
    const auto offnum = static_cast<uint8_t>(rows_[blkno]++ % 100 + 1);
    const bool inits_page = offnum == 1 && !has_image;
    std::array<std::byte, 48> row{std::byte{3}, {}, {}, {}, std::byte{24}};
    fill(MutableByteView(row).subspan(6));
    const std::array<std::byte, 3> main{std::byte{offnum}};
    add(RecordBuilder(pg::Rmgr::kHeap, inits_page ? 0x80 : 0, xid_).block(0, kRel, blkno, inits_page, row).main(main));
  }
  void add_commit() { add(RecordBuilder(pg::Rmgr::kXact, 0, xid_++).main(Bytes(8, std::byte{1}))); }
  void discard_bytes() {
    start_ = end_;
    bytes_.clear();
  }
  double megabytes() const { return static_cast<double>(bytes_.size()) / 1e6; }
  ByteView bytes() const { return bytes_; }

  // Ingests the WAL in 128 kB messages, as the WAL receiver does. Returns the number of bytes ingested.
  size_t feed(Timeline& timeline, const std::atomic<bool>& stop = false) const {
    CHECK(must(timeline.start_ingest()) == start_);
    pg::WalStreamDecoder decoder(start_, 15);
    for (size_t at = 0; at < bytes_.size() && !stop; at += 128 << 10) {
      decoder.feed(bytes().subspan(at, std::min<size_t>(128 << 10, bytes_.size() - at)));
      must(timeline.ingest_all(decoder));
    }
    return decoder.fed_lsn() - start_;
  }

 private:
  // Randomizes a third of the bytes, so that they compress about as well as real tables.
  void fill(MutableByteView bytes) {
    for (size_t i = 0; i + 16 <= bytes.size(); i += 48) store(&bytes[i], std::array{random_(), random_()});
  }
  void add(const RecordBuilder& record) {
    const Bytes built = record.build(last_start_);
    last_start_ = end_ + (end_.bytes() % (16 << 20) == 0 ? 40 : end_.bytes() % pg::kBlockSize == 0 ? 24 : 0);
    const Bytes paged_record = pg::lay_out_record(end_, built, 4711, 15, &end_);
    bytes_.insert(bytes_.end(), paged_record.begin(), paged_record.end());
  }

  Lsn start_ = kTestStart, end_ = kTestStart, last_start_{kTestStart.bytes() - 0x78};
  Bytes bytes_;
  std::vector<uint32_t> rows_;
  uint32_t xid_ = 1000;
  std::mt19937_64 random_;
};

struct FillableDisk : Disk {
  bool read_if_cached(const std::filesystem::path& path, uint64_t offset, MutableByteView to) override {
    return real_disk()->read_if_cached(path, offset, to);
  }
  std::atomic<bool> is_full{false};
  Result<std::unique_ptr<WritableFile>> create_file(const std::filesystem::path& path) override {
    if (is_full) return fail(ErrorCode::kNoSpace, "no space left on device");
    return real_disk()->create_file(path);
  }
  Status rename(const std::filesystem::path& from, const std::filesystem::path& to) override {
    return real_disk()->rename(from, to);
  }
  Status remove_file(const std::filesystem::path& path) override { return real_disk()->remove_file(path); }
  Status make_dir(const std::filesystem::path& path) override { return real_disk()->make_dir(path); }
  Status sync_dir(const std::filesystem::path& path) override { return real_disk()->sync_dir(path); }
};

// A pageserver in $TMPDIR with two tenants, each with one empty timeline.
class BenchPageserver {
 public:
  struct Sizes {
    uint64_t layer_bytes = 64 << 20, version_cache_bytes = 64 << 20, block_cache_bytes = 64 << 20;
  };
  explicit BenchPageserver(Sizes sizes) {
    TenantsOptions options;
    options.data_dir = dir;
    options.timeline.metrics = std::make_shared<Metrics>();
    options.store.version_cache = std::make_shared<layer::VersionCache>(sizes.version_cache_bytes);
    options.store.block_cache = std::make_shared<layer::BlockCache>(sizes.block_cache_bytes);
    options.store.freeze_bytes = sizes.layer_bytes;
    options.store.limits.deep_ancestors = SIZE_MAX;
    options.store.disk = disk;
    const TenantTimelineId ids[] = {create_root(options), create_root(options)};
    tenants_ = must(Tenants::open(options));
    measured = must(tenants_->find(ids[0]));
    neighbour = must(tenants_->find(ids[1]));
    server_.emplace(*tenants_, options.timeline.metrics);
    must(server_->start({"127.0.0.1", 0}));
  }
  ~BenchPageserver() {
    server_.reset();
    tenants_->stop();
    std::filesystem::remove_all(dir);
  }
  uint16_t port() const { return server_->port(); }
  std::shared_ptr<Timeline> create_branch(const Timeline& parent) {
    NewTimeline request;
    request.id = random_id<TimelineId>();
    request.ancestor_id = parent.id().timeline;
    return must(tenants_->create_timeline(parent.id().tenant, request));
  }

  const std::filesystem::path dir =
      std::filesystem::temp_directory_path() / fmt::format("helium-bench-{:x}", random_u64());
  const std::shared_ptr<FillableDisk> disk = std::make_shared<FillableDisk>();
  std::shared_ptr<Timeline> measured, neighbour;

 private:
  static TenantTimelineId create_root(const TenantsOptions& options) {
    const TenantTimelineId id{random_id<TenantId>(), random_id<TimelineId>()};
    std::filesystem::create_directories(options.data_dir / "tenants");
    must(Tenant::make_dir(options, id.tenant));
    const std::filesystem::path timelines = Tenant::dir(options, id.tenant) / "timelines";
    std::filesystem::create_directories(timelines);
    create_test_root(timelines / to_string(id.timeline), id.timeline, options.store);
    return id;
  }

  std::unique_ptr<Tenants> tenants_;
  std::optional<PageServiceServer> server_;
};

class BenchClient {
 public:
  BenchClient(const BenchPageserver& pageserver, const Timeline& timeline)
      : socket_(must(tcp_connect({"127.0.0.1", pageserver.port()}, Timeout(5000)))) {
    must(send_all(socket_, wire::encode(wire::Hello{timeline.id(), 0, false})));
    must(recv_exact(socket_, MutableByteView(responses_).first(wire::encode(wire::HelloAck{}).size())));
  }
  // Sends `requests` requests at once. Each is for `pages` consecutive pages, starting at a random one.
  void send_requests(uint32_t requests, uint32_t pages, uint32_t table_pages) {
    ByteWriter frames;
    for (uint32_t i = 0; i < requests; ++i) {
      wire::GetPagesRequest request{++request_id_, kRel, {Lsn::max(), Lsn()}, std::vector<uint32_t>(pages)};
      std::iota(request.blknos.begin(), request.blknos.end(),
                static_cast<uint32_t>(random_() % (table_pages - pages + 1)));
      frames.raw(encode(request));
    }
    must(send_all(socket_, frames.view()));
  }
  // Receives the responses. Only their length is checked, because an error response has a different length.
  void receive_responses(uint32_t requests, uint32_t pages) {
    const size_t response_bytes = wire::kFrameHeaderSize + 12 + pages * (2 + pg::kBlockSize);
    for (size_t received = 0, checked = 0; received < requests * response_bytes;) {
      received +=
          must(recv_some(socket_, MutableByteView(responses_).first(requests * response_bytes).subspan(received)));
      for (; checked + 4 <= received; checked += response_bytes)
        CHECK(load<uint32_t>(&responses_[checked]) + 4 == response_bytes);
    }
  }

 private:
  const Fd socket_;
  Bytes responses_ = Bytes(2 << 20);
  uint64_t request_id_ = 0;
  std::mt19937_64 random_;
};

}  // namespace helium::pageserver
