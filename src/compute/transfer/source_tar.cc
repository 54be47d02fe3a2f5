// Imports from tar files. libarchive only reads them. This file decides what is written and where.

#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>

#include "compute/transfer/progress.h"
#include "compute/transfer/sources.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

class TarReader {
 public:
  TarReader(const ChunkReader& next, bool may_be_compressed) : next_(next) {
    archive_read_support_format_tar(tar_.get());
    if (!may_be_compressed) return;
    for (const auto enable :
         {archive_read_support_filter_gzip, archive_read_support_filter_lz4, archive_read_support_filter_zstd,
          archive_read_support_filter_xz, archive_read_support_filter_bzip2})
      enable(tar_.get());
  }

  Result<bool> read_members(const std::string& destination, const std::function<Status(const TarMember&)>& visit) {
    if (archive_read_open(tar_.get(), this, nullptr, &TarReader::feed, nullptr) != ARCHIVE_OK)
      return fail(last_error());
    while (true) {
      archive_entry* member = nullptr;
      const int read = archive_read_next_header(tar_.get(), &member);
      if (read == ARCHIVE_EOF && !input_error_)
        return archive_filter_bytes(tar_.get(), 0) > archive_read_header_position(tar_.get());
      if ((read != ARCHIVE_OK && read != ARCHIVE_WARN) || !archive_entry_pathname(member)) return fail(last_error());
      HELIUM_ASSIGN(const std::string path, member_path(archive_entry_pathname(member)));
      HELIUM_ASSIGN(const std::string destination_path, member_path(destination + path));
      using enum TarMember::Type;
      const auto mode = archive_entry_filetype(member);
      const char* const target = archive_entry_symlink(member);
      const TarMember::Type type = mode == AE_IFDIR                                      ? kDirectory
                                   : target                                              ? kSymbolicLink
                                   : mode == AE_IFREG && !archive_entry_hardlink(member) ? kFile
                                                                                         : kOther;
      HELIUM_TRY(visit({type, destination_path, target ? target : "", static_cast<uint64_t>(archive_entry_size(member)),
                        read_member_chunks()}));
    }
  }

 private:
  static la_ssize_t feed(archive*, void* reader, const void** bytes) {
    auto& self = *static_cast<TarReader*>(reader);
    const Result<ByteView> piece = self.next_();
    if (!piece) {
      self.input_error_ = piece.error();
      return ARCHIVE_FATAL;
    }
    *bytes = piece->data();
    return static_cast<la_ssize_t>(piece->size());
  }

  Error last_error() const {
    const char* text = archive_error_string(tar_.get());
    return input_error_.value_or(
        Error{.code = ErrorCode::kCorrupt,
              .message = fmt::format("the tar file is incomplete or invalid ({})", text ? text : "damaged"),
              .hint = "Take the backup again."});
  }

  ChunkReader read_member_chunks() {
    return ChunkReader([this]() -> Result<ByteView> {
      const la_ssize_t bytes_read = archive_read_data(tar_.get(), buffer_.data(), buffer_.size());
      if (bytes_read < 0) return fail(last_error());
      return ByteView(buffer_).first(static_cast<size_t>(bytes_read));
    });
  }

  const ChunkReader& next_;
  std::optional<Error> input_error_;
  Bytes buffer_ = Bytes(kChunkBytes);
  const std::unique_ptr<archive, int (*)(archive*)> tar_{archive_read_new(), archive_read_free};
};

Status note_config(const TarMember& member, ScratchCopy& copy) {
  const fs::path path = member.path;
  if (path.parent_path().parent_path() == "pg_replslot") copy.config().slots.insert(path.parent_path().filename());
  const bool is_config = std::ranges::find(kConfigFiles, member.path) != std::end(kConfigFiles);
  return is_config ? copy.add_config_file(path, member.content) : Status();
}

Status unpack_member(const TarMember& member, ScratchCopy& copy) {
  using enum TarMember::Type;
  if (!is_needed(member.path)) return member.type == kFile ? note_config(member, copy) : Status();
  if (member.type == kDirectory) return copy.add_dir(member.path);
  if (const auto tablespace = tablespace_of(member.path); tablespace && member.type == kSymbolicLink) {
    copy.add_location(*tablespace, member.link_target);
    return {};
  }
  if (member.type != kFile)
    return fail(ErrorCode::kInvalid, fmt::format("tar member '{}' is not a regular file or directory", member.path),
                "Use a tar file created by pg_basebackup.");
  return copy.add_file(member.path, member.content);
}

Status unpack_file(const fs::path& file, const std::string& destination, ScratchCopy& copy) {
  HELIUM_ASSIGN(const ChunkReader next, read_file_chunks(file));
  std::error_code is_pipe;
  const uint64_t bytes = fs::file_size(file, is_pipe);
  Progress progress("Unpacking " + file.filename().string(), is_pipe ? 0 : bytes);
  const auto counted = [&] {
    Result<ByteView> piece = next();
    if (piece) progress.add(piece->size());
    return piece;
  };
  Result<bool> has_end = unpack_tar(counted, destination, copy);
  if (!has_end) return fail(std::move(has_end).error().context(fmt::format("unpack '{}'", file.string())));
  if (*has_end) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("'{}' is truncated", file.string()), "Take the backup again.");
}

// Returns the backup's tar files, keyed by tar_destination().
Result<std::map<std::string, fs::path>> tars_in(const fs::path& dir) {
  std::map<std::string, fs::path> tars;
  std::error_code error;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    const auto destination = tar_destination(it->path().filename().string());
    if (!destination || tars.emplace(*destination, it->path()).second) continue;
    return fail(ErrorCode::kInvalid,
                fmt::format("both '{}' and '{}' exist", tars[*destination].string(), it->path().string()),
                "Move one of them out of the directory.");
  }
  if (error) return fail_errno(fmt::format("list '{}'", dir.string()), error.value());
  if (tars.contains("")) return tars;
  return fail(ErrorCode::kInvalid, fmt::format("'{}' has neither PG_VERSION nor base.tar", dir.string()),
              "Specify a backup, or the server's data_directory (on Debian: /var/lib/postgresql/VERSION/main).");
}

}  // namespace

Result<bool> unpack_tar(const ChunkReader& next, const std::string& destination, ScratchCopy& copy) {
  return TarReader(next, /*may_be_compressed=*/true).read_members(destination, [&](const TarMember& member) {
    return unpack_member(member, copy);
  });
}

Result<bool> read_tar(const ChunkReader& next, const std::string& destination,
                      const std::function<Status(const TarMember&)>& visit) {
  return TarReader(next, /*may_be_compressed=*/false).read_members(destination, visit);
}

Status copy_tars(const fs::path& source, ScratchCopy& copy) {
  std::error_code error;
  const bool is_dir = fs::is_directory(source, error);
  if (!is_dir && tar_destination(source.filename().string()) != "") return unpack_file(source, "", copy);
  const fs::path dir = is_dir ? source : (fs::path(".") / source).parent_path();
  HELIUM_ASSIGN(const auto tars, tars_in(dir));
  for (const auto& [destination, file] : tars) HELIUM_TRY(unpack_file(file, destination, copy));
  if (!path_exists(dir / "backup_manifest")) return {};
  HELIUM_ASSIGN(const ChunkReader manifest, read_file_chunks(dir / "backup_manifest", O_NOFOLLOW));
  return copy.add_file("backup_manifest", manifest);
}

}  // namespace helium::transfer
