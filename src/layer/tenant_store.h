// TenantStore: the stores of one tenant's timelines as a tree: on the local disk, and in the object store.
//
//   <dir>/timelines/TIMELINE/          a timeline (store.h)
//   <dir>/timelines/TIMELINE.partial/  one that is being made (unfinished_folder.h)
//   <dir>/timelines/TIMELINE.deleted/  one that was deleted, and of which the object store may still have something
//   <dir>/config                       the owner's bytes; they count where no object store has any
//   <dir>/shared_until                 seconds since 1970, in digits: an earlier owner may still read
//
// load() needs the local disk only: timelines serve and take WAL while the object store is away. attach() claims the
// tenant there; from then on stores upload, and timelines can be made and deleted. A timeline whose index is damaged or missing,
// here and there, is kept as broken with what hangs on it, and nothing of it is removed.
// Errors: those of disk and store; kUnavailable: not attached; kFenced: somebody else has the tenant.
// Threads: any number of create() and const calls at once; the caller lets other calls run alone, but for const ones.

#pragma once

#include <map>
#include <mutex>

#include "layer/remote_tenant.h"
#include "layer/store.h"

namespace helium::layer {

// So long an earlier owner may go on reading what its last index names.
inline constexpr UnixSeconds kLeasePeriod = 600;

class TenantStore {
 public:
  struct Member {
    TimelineId id;
    std::optional<TimelineId> ancestor_id;
    std::shared_ptr<TimelineStore> store;  // empty when broken
    std::string broken;
    IndexVersion loaded;       // of the index that the disk had
    bool hides_point = false;  // nobody knows where it hangs
    TimelineId former_ancestor;  // while it is being promoted
  };

  // `owner` names this pageserver in claims, the same in each of its lives.
  TenantStore(std::filesystem::path dir, StoreOptions options, std::string owner)
      : dir_(std::move(dir)), options_(std::move(options)), owner_(std::move(owner)) {}
  ~TenantStore() { stop(); }

  Status load();  // reads one index for each timeline, and no layer
  void stop();
  std::vector<Member> members() const;  // ancestors first

  enum class Take { kIfOurs, kFromAnybody };
  // Where the object store has later indexes than the disk, all stores are stopped and loaded anew, also if it then fails.
  Status attach(Take take);
  Status check_attached() const;  // true of one without an object store
  bool was_deleted() const { return was_deleted_; }  // attach() has found that
  const std::shared_ptr<RemoteTenant>& remote() const { return options_.remote; }

  // Durable when it returns, in the object store too. `fill` may import. After an error it is deleted. Errors: kExists;
  // kInvalid: one of that id was deleted. `try_again` is asked whenever the object store fails, and may rest first.
  using TryAgain = std::function<bool(const Error&)>;
  Result<std::shared_ptr<TimelineStore>> create(CreateOptions create, const std::function<Status(TimelineStore&)>& fill = {},
                                                const TryAgain& try_again = {});
  // Stops its store and makes the deletion durable here. May be repeated. Errors: kNotFound; kExists: it has branches.
  Status remove(const TimelineId& id);
  // The rest, of all that were removed, by earlier lives too: tombstone, objects, `also`, folder; then the branch point is free.
  Status finish_removals(const std::function<Status(const TimelineId&)>& also = {});
  bool has_removals() const;
  // A branch takes what it sees of its ancestors along, and needs them no more; siblings that left no later become its branches.
  // The stores of all those are replaced, also if it fails; `on_replaced` is told at once, since the old ones flush no more.
  // May be repeated. Precondition: its ancestors are flushed.
  using OnReplaced = std::function<void()>;
  Status promote(const TimelineId& id, const OnReplaced& on_replaced);
  Status finish_promotions(const OnReplaced& on_replaced);  // those that failed half-way, in earlier lives too
  // Until then nothing is made or forgotten. With `of`: it is neither the branch nor its former ancestor, and may be deleted.
  Status check_no_promotion(std::optional<TimelineId> of = std::nullopt) const;
  // Stops its store and opens it again; with `metadata` as create() made it, without any version. Then its branches need that too.
  Status reopen(const TimelineId& id, std::optional<Bytes> metadata);
  // All branch points are held, so that cutoffs may rise; or why not.
  Status check_may_forget() const;

  Result<Bytes> read_config() const;  // empty: none
  Status write_config(ByteView config);

 private:
  using Listing = std::map<TimelineId, RemoteObjects>;
  std::filesystem::path folder_of(const TimelineId& id, std::string_view suffix = "") const;
  Member open(const TimelineId& id, const Result<TimelineIndex>& index) const;
  std::optional<Member> find(const TimelineId& id) const;
  void put(Member member);
  Status prepare_store_for(const CreateOptions& create);
  Status mark_deleted(const TimelineId& id);
  // tenant_store_promote.cc
  Status upload_all_concerned(const Member& branch);
  Status finish_promotion(Member root, const OnReplaced& on_replaced);
  Status reopen_trees(std::set<TimelineId> tops, const OnReplaced& on_replaced);
  // tenant_store_attach.cc
  Status claim(Take take);
  Status begin_sharing(bool with_earlier_owner);
  Status catch_up(const Listing& listing);
  Status put_local_index(const TimelineIndex& index);

  const std::filesystem::path dir_;
  const StoreOptions options_;
  const std::string owner_;
  std::atomic<bool> is_attached_{false}, was_deleted_{false};
  bool was_interrupted_ = false;  // catch_up(): the members may be stopped, or not what the disk has
  UnixSeconds remove_from_ = 0;
  std::map<TimelineId, Error> unreadable_;  // later indexes of the object store

  mutable std::mutex mutex_;  // guards what follows; never held over a disk
  std::map<TimelineId, Member> members_;
  std::set<TimelineId> being_created_, tombstones_, promotions_;
  std::set<TimelineId> without_index_;  // the store had only layers of them: these stay until the timeline is deleted
  std::map<TimelineId, std::optional<TimelineId>> removals_;  // with the ancestor that holds a point for it
};

}  // namespace helium::layer
