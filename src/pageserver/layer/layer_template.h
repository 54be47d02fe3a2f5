// A LayerTemplate is a set of image layers that many root timelines start with, in any tenant.
//
// Each timeline gets the files under its own names: as hard links on the local disk (ImageImport::start_from()), and
// through ObjectStore::copy() in the object store. No index refers to the template, so a timeline depends neither on
// the template nor on another timeline. The source of the copies is the object templates/SHA256, where SHA256 is the
// digest of the file. It may be removed at any time.
//
// Errors: those of the disk and the object store. Safe from any thread.

#pragma once

#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/layer/store.h"

namespace helium::layer {

class LayerTemplate {
 public:
  // Writes the images that `fill` adds into the new directory `dir`. They must fit in memory. Equal pages are stored
  // once. The destructor removes the directory.
  static Result<std::shared_ptr<const LayerTemplate>> create(const std::filesystem::path& dir, StoreOptions options,
                                                             Lsn lsn, const std::function<Status(ImageImport&)>& fill);
  ~LayerTemplate() { (void)disk_->remove_tree(dir_); }

  Lsn lsn() const { return lsn_; }
  const Layout& layout() const { return layout_; }

  // Reads all local files, and fails if one has changed or is missing.
  Status verify() const;
  // Links the files into a timeline's directory of layers. Does not sync that directory.
  Status link_into(const std::filesystem::path& layers_dir) const;
  // Gives a timeline its copies in the object store, and returns them. After an error, the timeline can upload the
  // files like its other layers.
  Result<RemoteObjects> copy_to(RemoteTenant& remote, const TimelineId& timeline) const;

 private:
  struct File {
    std::string name, object_key;
    uint64_t size_bytes;
    uint32_t crc;
  };

  LayerTemplate(std::shared_ptr<Disk> disk, std::filesystem::path dir, Lsn lsn)
      : disk_(std::move(disk)), dir_(std::move(dir)), lsn_(lsn) {}
  Result<Bytes> read(const File& file) const;
  Status upload(ObjectStore& store) const;

  const std::shared_ptr<Disk> disk_;
  const std::filesystem::path dir_;
  const Lsn lsn_;
  Layout layout_;
  std::vector<File> files_;
};

}  // namespace helium::layer
