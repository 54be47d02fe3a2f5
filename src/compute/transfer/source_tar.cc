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
  explicit TarReader(const NextBytes& next) : next_(next) {}

  Result<bool> unpack(const std::string& place, ScratchCopy& copy) {
    for (const auto support : {archive_read_support_format_tar, archive_read_support_filter_gzip, archive_read_support_filter_lz4,
                               archive_read_support_filter_zstd, archive_read_support_filter_xz, archive_read_support_filter_bzip2})
      support(tar_.get());
    if (archive_read_open(tar_.get(), this, nullptr, &TarReader::feed, nullptr) != ARCHIVE_OK) return fail(why());
    while (true) {
      archive_entry* member = nullptr;
      const int read = archive_read_next_header(tar_.get(), &member);
      if (read == ARCHIVE_EOF && !input_error_) return archive_filter_bytes(tar_.get(), 0) > archive_read_header_position(tar_.get());
      if ((read != ARCHIVE_OK && read != ARCHIVE_WARN) || !archive_entry_pathname(member)) return fail(why());
      HELIUM_ASSIGN(const std::string path, member_path(archive_entry_pathname(member)));
      HELIUM_ASSIGN(const std::string placed, member_path(place + path));
      if (is_needed(placed)) HELIUM_TRY(take(member, placed, copy));
      else if (archive_entry_filetype(member) == AE_IFREG) HELIUM_TRY(note_config(placed, copy));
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

  Error why() const {
    const char* text = archive_error_string(tar_.get());
    return input_error_.value_or(
        Error{.code = ErrorCode::kCorrupt,
              .message = fmt::format("the tar file is incomplete or invalid ({})", text ? text : "damaged"),
              .hint = "Take the backup again."});
  }

  Status take(archive_entry* member, const std::string& path, ScratchCopy& copy) {
    const auto type = archive_entry_filetype(member);
    if (type == AE_IFDIR) return copy.add_folder(path);
    if (const auto tablespace = tablespace_of(path); tablespace && archive_entry_symlink(member)) {
      copy.add_location(*tablespace, archive_entry_symlink(member));
      return {};
    }
    if (type != AE_IFREG || archive_entry_hardlink(member))
      return fail(ErrorCode::kInvalid, fmt::format("tar member '{}' is not a regular file or directory", path),
                  "Use a tar file created by pg_basebackup.");
    return copy.add_file(path, pieces_of_member());
  }

  Status note_config(const fs::path& path, ScratchCopy& copy) {
    if (path.parent_path().parent_path() == "pg_replslot") copy.config().slots.insert(path.parent_path().filename());
    const bool is_config = std::ranges::find(kConfigFiles, path.string()) != std::end(kConfigFiles);
    return is_config ? copy.add_config_file(path, pieces_of_member()) : Status();
  }

  NextBytes pieces_of_member() {
    return NextBytes([this]() -> Result<ByteView> {
      const la_ssize_t got = archive_read_data(tar_.get(), buffer_.data(), buffer_.size());
      if (got < 0) return fail(why());
      return ByteView(buffer_).first(static_cast<size_t>(got));
    });
  }

  const NextBytes& next_;
  std::optional<Error> input_error_;
  Bytes buffer_ = Bytes(kPieceBytes);
  const std::unique_ptr<archive, int (*)(archive*)> tar_{archive_read_new(), archive_read_free};
};

Status unpack_file(const fs::path& file, const std::string& place, ScratchCopy& copy) {
  HELIUM_ASSIGN(const NextBytes next, pieces_of_file(file));
  std::error_code is_pipe;
  const uint64_t bytes = fs::file_size(file, is_pipe);
  Progress progress("Unpacking " + file.filename().string(), is_pipe ? 0 : bytes);
  const auto counted = [&] {
    Result<ByteView> piece = next();
    if (piece) progress.add(piece->size());
    return piece;
  };
  Result<bool> has_end = unpack_tar(counted, place, copy);
  if (!has_end) return fail(std::move(has_end).error().context(fmt::format("unpack '{}'", file.string())));
  if (*has_end) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("'{}' is truncated", file.string()),
              "Take the backup again.");
}

// Returns the backup's tar files, keyed by place_of_tar().
Result<std::map<std::string, fs::path>> tars_in(const fs::path& folder) {
  std::map<std::string, fs::path> tars;
  std::error_code error;
  for (fs::directory_iterator it(folder, error), end; !error && it != end; it.increment(error)) {
    const auto place = place_of_tar(it->path().filename().string());
    if (!place || tars.emplace(*place, it->path()).second) continue;
    return fail(ErrorCode::kInvalid, fmt::format("both '{}' and '{}' exist", tars[*place].string(), it->path().string()),
                "Move one of them out of the directory.");
  }
  if (error) return fail_errno(fmt::format("list '{}'", folder.string()), error.value());
  if (tars.contains("")) return tars;
  return fail(ErrorCode::kInvalid, fmt::format("'{}' has neither PG_VERSION nor base.tar", folder.string()),
              "Specify a backup, or the server's data_directory (on Debian: /var/lib/postgresql/VERSION/main).");
}

}  // namespace

Result<bool> unpack_tar(const NextBytes& next, const std::string& place, ScratchCopy& copy) {
  return TarReader(next).unpack(place, copy);
}

Status copy_tars(const fs::path& source, ScratchCopy& copy) {
  std::error_code error;
  const bool is_folder = fs::is_directory(source, error);
  if (!is_folder && place_of_tar(source.filename().string()) != "") return unpack_file(source, "", copy);
  const fs::path folder = is_folder ? source : (fs::path(".") / source).parent_path();
  HELIUM_ASSIGN(const auto tars, tars_in(folder));
  for (const auto& [place, file] : tars) HELIUM_TRY(unpack_file(file, place, copy));
  if (!is_there(folder / "backup_manifest")) return {};
  HELIUM_ASSIGN(const NextBytes manifest, pieces_of_file(folder / "backup_manifest", O_NOFOLLOW));
  return copy.add_file("backup_manifest", manifest);
}

}  // namespace helium::transfer
