#include "pageserver/layer/layer_template.h"

#include "common/base/crc32c.h"
#include "common/base/sha256.h"

namespace helium::layer {

Result<std::shared_ptr<const LayerTemplate>> LayerTemplate::create(const std::filesystem::path& dir,
                                                                   StoreOptions options, Lsn lsn,
                                                                   const std::function<Status(ImageImport&)>& fill) {
  std::shared_ptr<LayerTemplate> created(new LayerTemplate(options.disk, dir, lsn));
  options.remote = nullptr;
  options.scheduler = nullptr;
  HELIUM_TRY(options.disk->make_dirs(dir));
  HELIUM_ASSIGN(const auto store, TimelineStore::create(dir, {.start_lsn = lsn, .store = options}));
  HELIUM_ASSIGN(const auto import, store->writer().begin_import());
  import->store_equal_pages_once();
  HELIUM_TRY(fill(*import));
  HELIUM_TRY(import->finish({}));
  created->layout_ = store->index()->layout;
  for (const LayerDesc& layer : created->layout_.layers()) {
    HELIUM_ASSIGN(const Bytes content, options.disk->read_all(dir / "layers" / layer_name(layer)));
    const Sha256::Digest digest = Sha256().add(content).finish();
    const std::string digits = hex(std::span(reinterpret_cast<const uint8_t*>(digest.data()), digest.size()));
    created->files_.push_back({layer_name(layer), "templates/" + digits, content.size(), crc32c(content)});
  }
  return created;
}

Result<Bytes> LayerTemplate::read(const File& file) const {
  const std::filesystem::path path = dir_ / "layers" / file.name;
  HELIUM_ASSIGN(Bytes content, disk_->read_all(path));
  if (content.size() == file.size_bytes && crc32c(content) == file.crc) return content;
  return fail(ErrorCode::kCorrupt, "read layer '" + path.string() + "': checksum mismatch");
}

Status LayerTemplate::verify() const {
  for (const File& file : files_) HELIUM_TRY(read(file));
  return {};
}

Status LayerTemplate::link_into(const std::filesystem::path& layers_dir) const {
  for (const File& file : files_) HELIUM_TRY(disk_->link(dir_ / "layers" / file.name, layers_dir / file.name));
  return {};
}

// Replaces the objects that are missing or damaged. In a directory, each shares its content with those of projects.
Status LayerTemplate::upload(ObjectStore& store) const {
  for (const File& file : files_) {
    const Result<Bytes> stored = store.get(file.object_key);
    if (stored && stored->size() == file.size_bytes && crc32c(*stored) == file.crc) continue;
    HELIUM_ASSIGN(const Bytes content, read(file));
    HELIUM_TRY(store.put(file.object_key, content, PutMode::kReplace));
  }
  return {};
}

Result<RemoteObjects> LayerTemplate::copy_to(RemoteTenant& remote, const TimelineId& timeline) const {
  HELIUM_TRY(upload(*remote.store()));
  RemoteObjects copies;
  for (const File& file : files_) {
    HELIUM_TRY(remote.store()->copy(file.object_key, remote.layer_prefix(timeline) + file.name));
    copies.layers[file.name] = file.size_bytes;
  }
  // This detects a copy to the wrong location, such as an empty mount point, before the local file may be evicted.
  HELIUM_TRY(remote.confirm_ownership());
  return copies;
}

}  // namespace helium::layer
