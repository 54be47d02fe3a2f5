// TenantStore manages the tree of timeline stores of one tenant, on the local disk and in the object store.
//
//   <dir>/timelines/TIMELINE/          a timeline (store.h)
//   <dir>/timelines/TIMELINE.partial/  a timeline that is being created (partial_dir.h)
//   <dir>/timelines/TIMELINE.deleted/  a deleted timeline that may still have objects in the object store
//   <dir>/config                       the caller's opaque settings; used if the object store has none
//   <dir>/shared_until                 Unix time, in decimal, until which an earlier owner may still read
//   <dir>/warm/                        the files of a secondary (remote/warm_copy.h), until attach() has used them
//
// load() needs only the local disk, so timelines serve reads and ingest WAL while the object store is unavailable.
// attach() registers this pageserver in the object store as the tenant's owner. From then on the stores upload, and
// timelines can be created and deleted. A timeline without a valid index, either local or remote, is marked as broken
// together with its branches, and none of its data is removed.
// Errors: those of the disk and the object store, kUnavailable if the tenant is not attached, and kFenced if another
// process owns it.
// Thread safety: any number of create() and const calls may run concurrently. The caller must ensure that any other
// call overlaps only with const calls.

#pragma once

#include <map>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/layer/store.h"

namespace helium::layer {

// After a tenant moves to another pageserver, the previous owner may keep reading its layers for this many seconds. The
// new owner removes no layers from the object store during that time.
inline constexpr UnixSeconds kHandoverPeriod = 600;

// After a takeover, each timeline must upload an index before it is used. These functions let the caller of attach()
// serve the first timelines while the others still do that. They are optional, and run on the caller's thread.
struct TakeoverEvents {
  std::function<void()> on_opened = {};  // All stores are open, and none has uploaded its index yet.
  // Returns the timelines that clients are waiting for. They and their ancestors upload next.
  std::function<std::set<TimelineId>()> awaited = {};
  // These timelines and all their ancestors have uploaded their indexes.
  std::function<void(const std::vector<TimelineId>&)> on_ready = {};
};

// What shard 0 has decided in a promotion. It depends on the retained history, of which another shard may have more.
struct PromotionChoices {
  std::set<TimelineId> siblings{};  // Only these become branches of the promoted timeline.
  std::vector<Lsn> retained_lsns{};
};

class TenantStore {
 public:
  static constexpr std::string_view kWarmDir = "warm";

  // One timeline of the tenant.
  struct Member {
    TimelineId id;
    std::optional<TimelineId> ancestor_id;
    std::shared_ptr<TimelineStore> store;  // null if the timeline is broken
    std::string broken_reason;             // the reason why the timeline is broken, or empty
    IndexVersion loaded_version;           // the version of the index that was loaded from the disk
    // True if this timeline is broken and may be a branch whose ancestor does not know that it must retain the branch
    // point. No GC cutoff may advance then.
    bool may_hide_branch_point = false;
    TimelineId former_ancestor;  // set while the timeline is being promoted
  };

  // `owner` identifies this pageserver in the object store's ownership records (Claim). It must stay the same across
  // restarts.
  TenantStore(std::filesystem::path dir, StoreOptions options, std::string owner)
      : dir_(std::move(dir)), options_(std::move(options)), owner_(std::move(owner)) {}
  ~TenantStore() { stop(); }

  Status load();                        // reads the index of each timeline, but no layer
  void stop();                          // stops the stores of all timelines
  std::vector<Member> members() const;  // ancestors first

  // Whether attach() may take the tenant over from another pageserver.
  enum class AttachMode { kOnlyIfOwner, kTakeOver };
  // Registers this pageserver in the object store as the tenant's owner. If the object store has newer indexes than the
  // disk, all stores are stopped and loaded again, even if the call then fails.
  // `assignment` is the number of the control plane's order. If the current claim does not yield to it, the call
  // returns kFenced. Without a number, the new claim repeats the number of the current one.
  Status attach(AttachMode mode, std::optional<uint64_t> assignment = std::nullopt, const TakeoverEvents& events = {});
  Status check_attached() const;                     // always succeeds without an object store
  bool was_deleted() const { return was_deleted_; }  // true if attach() found that the tenant was deleted
  const std::shared_ptr<RemoteTenant>& remote() const { return options_.remote; }

  // create() creates a timeline, which is durable when the call returns, also in the object store. `fill` may import
  // data into it. After an error the timeline is deleted. `should_retry` decides whether to retry each time the object
  // store fails, and may sleep first. If `fill` starts from the template `base`, the object store copies its layers
  // instead of receiving them again.
  // Errors: kExists, and kInvalid if a timeline with this id was deleted.
  using ShouldRetry = std::function<bool(const Error&)>;
  Result<std::shared_ptr<TimelineStore>> create(CreateOptions create,
                                                const std::function<Status(TimelineStore&)>& fill = {},
                                                const ShouldRetry& should_retry = {},
                                                const LayerTemplate* base = nullptr);
  // Copies a timeline's layers from another shard within the object store, and returns an index for them. After
  // `deadline` it returns kUnavailable, and the next call continues.
  Result<TimelineIndex> copy_layers(const ShardId& source, const TimelineId& id, const pg::BlockOwnership& ownership,
                                    std::chrono::steady_clock::time_point deadline);
  // Adds a timeline whose layers are in the object store. Unlike create(), it does not wait for the upload of the
  // index, and may be repeated after an error.
  Result<std::shared_ptr<TimelineStore>> add(TimelineIndex index);
  bool is_deleted(const TimelineId& id) const;  // true once the object store has the timeline's tombstone
  // Stops the timeline's store and makes the deletion durable on the local disk. May be repeated.
  // Errors: kNotFound, and kExists if the timeline has branches.
  Status remove(const TimelineId& id);
  // Completes all pending deletions, including those of earlier runs. For each timeline it writes the tombstone,
  // removes the objects, calls `on_removal`, removes the directory, and finally releases the branch point.
  Status finish_removals(const std::function<Status(const TimelineId&)>& on_removal = {});
  bool has_removals() const;  // true if finish_removals() has work to do
  // promote() makes a branch independent by giving it the data that it sees in its ancestors. Siblings that branched
  // off at or before its branch point become its branches. The stores of all these timelines are replaced, even if the
  // call fails. `on_replaced` is called immediately afterwards, because the old stores no longer flush.
  // May be repeated. Precondition: the ancestors are flushed.
  using OnReplaced = std::function<void()>;
  using Choices = std::optional<PromotionChoices>;
  Status promote(const TimelineId& id, const OnReplaced& on_replaced, const Choices& choices = {});
  // Completes interrupted promotions, including those of earlier runs.
  Status finish_promotions(const OnReplaced& on_replaced, const Choices& choices = {});
  std::optional<TimelineId> first_unfinished_promotion() const;
  // Fails while a promotion is unfinished, because no timeline may be created and no cutoff may advance then. If
  // `timeline_id` is given, it fails only if that timeline is the promoted branch or its former ancestor, which must
  // not be deleted.
  Status check_no_promotion(std::optional<TimelineId> timeline_id = std::nullopt) const;
  // Stops the timeline's store and opens it again. If `metadata` is given, the timeline is reset to the empty state
  // that create() produced. The caller must then reopen the timeline's branches too.
  Status reopen(const TimelineId& id, std::optional<Bytes> metadata);
  // Succeeds if GC cutoffs may advance, which requires that every branch's ancestor knows and retains its branch point.
  // Otherwise the error gives the reason.
  Status check_gc_allowed() const;

  Result<Bytes> read_config() const;  // returns no bytes if there is no configuration
  Status write_config(ByteView config);

 private:
  using Listing = std::map<TimelineId, RemoteObjects>;
  std::filesystem::path dir_of(const TimelineId& id, std::string_view suffix = "") const;
  Member open(const TimelineId& id, const Result<TimelineIndex>& index) const;
  std::optional<Member> find(const TimelineId& id) const;
  void put(Member member);
  std::map<TimelineId, std::optional<TimelineId>> pending_removals() const;  // returns a copy of removals_
  Status upload_ancestors(const CreateOptions& create);
  Status mark_deleted(const TimelineId& id);
  // The next three functions are defined in tenant_store_promote.cc.

  Status upload_affected_timelines(const Member& branch);
  Status finish_promotion(Member root, const OnReplaced& on_replaced, const Choices& choices);
  Status reopen_subtrees(std::set<TimelineId> roots, const OnReplaced& on_replaced);
  // The next seven functions are defined in tenant_store_attach.cc.
  Status claim(AttachMode mode, std::optional<uint64_t> assignment);
  Status record_handover_period(bool with_earlier_owner);
  Status download_newer_indexes(const Listing& listing, const WarmCopy* warm);
  Status upload_after_takeover(const Listing& listing, const TakeoverEvents& events);
  Status for_each_concurrently(size_t count, const std::function<Status(size_t)>& work) const;
  Status make_names_durable(const TimelineId& id, const RemoteObjects& remote_objects) const;
  Status put_local_index(const TimelineIndex& index);

  const std::filesystem::path dir_;
  const StoreOptions options_;
  const std::string owner_;
  std::atomic<bool> is_attached_{false}, was_deleted_{false};
  // True from the start of download_newer_indexes() until it completes, so it stays true after a failure. The stores in
  // members_ may then be stopped, or differ from the indexes on the disk.
  bool was_interrupted_ = false;
  UnixSeconds remove_not_before_ = 0;
  std::map<TimelineId, Error> unreadable_;  // newer indexes in the object store that could not be decoded

  mutable Mutex mutex_;  // never held during disk I/O
  std::map<TimelineId, Member> members_ GUARDED_BY(mutex_);
  std::set<TimelineId> being_created_ GUARDED_BY(mutex_);
  std::set<TimelineId> tombstones_ GUARDED_BY(mutex_);
  std::set<TimelineId> promotions_ GUARDED_BY(mutex_);
  // Timelines that have layers but no index in the object store. The layers are kept until the timeline is deleted.
  std::set<TimelineId> without_index_ GUARDED_BY(mutex_);
  // Pending deletions, each with the ancestor that retains its branch point.
  std::map<TimelineId, std::optional<TimelineId>> removals_ GUARDED_BY(mutex_);
};

}  // namespace helium::layer
