#include "common/object_store/open_store.h"

#include "common/object_store/directory_store.h"
#include "common/object_store/s3/s3_store.h"

namespace helium {

Result<std::shared_ptr<ObjectStore>> open_store(const StoreLocation& location,
                                                const std::function<void(const Error&)>& when_away) {
  if (location.is_folder()) {
    if (location.s3 != S3Access()) return fail(ErrorCode::kInvalid, "the --s3 options require --object-store s3://BUCKET/PREFIX");
    auto opened = DirectoryStore::open(location.text);
    if (opened) return std::move(*opened);
    if (!when_away) return fail(std::move(opened).error());
    when_away(opened.error());
    return DirectoryStore::absent(location.text);
  }
  HELIUM_ASSIGN(std::shared_ptr<S3Store> store, S3Store::create(location));
  if (Status fit = store->check(std::chrono::seconds(when_away ? 2 : 10)); !fit) {
    if (!when_away || fit.error().code == ErrorCode::kInvalid) return fail(std::move(fit).error());
    when_away(fit.error());
  }
  return store;
}

}  // namespace helium
