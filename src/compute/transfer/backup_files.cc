#include "compute/transfer/backup_files.h"

#include <algorithm>
#include <charconv>

#include "compute/agent/postgres/data_directory.h"
#include "common/pg/files/data_dir.h"
#include "common/pg/files/origin_file.h"

namespace helium::transfer {
namespace {

bool is_one_of(std::string_view name, std::initializer_list<std::string_view> names) {
  return std::ranges::find(names, name) != names.end();
}

// Returns the text after `before`, up to the first character in `ends`. The result is empty if `before` is absent.
std::string_view text_after(std::string_view text, std::string_view before, std::string_view ends) {
  const size_t at = text.find(before);
  if (at == text.npos) return "";
  text.remove_prefix(at + before.size());
  return text.substr(0, text.find_first_of(ends));
}

template <typename Number>
std::optional<Number> number_of(std::string_view text, int base) {
  Number number = 0;
  if (std::from_chars(text.data(), text.data() + text.size(), number, base).ec != std::errc()) return std::nullopt;
  return number;
}

}  // namespace

bool is_needed(std::string_view path) {
  if (path.contains("/pgsql_tmp") || path.contains("/pg_internal.init") || path.contains("/lost+found")) return false;
  const std::string_view top = path.substr(0, path.find('/')),
                         remainder = path.substr(std::min(top.size() + 1, path.size()));
  if (top == "pg_wal") {
    const size_t digits = std::min(remainder.find_first_not_of("0123456789ABCDEF"), remainder.size());
    return remainder.empty() || (digits == 24 && remainder.size() == 24) ||
           (digits == 8 && remainder.substr(8) == ".history");
  }
  if (top == "pg_tblspc")
    return remainder.empty() || pg::parse_decimal(remainder.substr(0, remainder.find('/'))).has_value();
  return is_one_of(top, {"base", "global", "pg_xact", "pg_multixact", "pg_commit_ts", "pg_twophase"}) ||
         is_one_of(path,
                   {"PG_VERSION", "backup_label", "backup_manifest", "tablespace_map", "pg_logical", pg::kOriginFile});
}

std::optional<uint32_t> tablespace_of(std::string_view path) {
  constexpr std::string_view kDir = "pg_tblspc/";
  return path.starts_with(kDir) ? pg::parse_decimal(path.substr(kDir.size())) : std::nullopt;
}

Result<std::string> member_path(std::string_view name) {
  std::string_view path = name;
  while (path.starts_with("./")) path.remove_prefix(2);
  if (path.empty() || path == ".") return "";
  if (path.ends_with('/')) path.remove_suffix(1);
  if (agent::is_safe_relative_path(path)) return std::string(path);
  std::string shown(name.substr(0, 200));
  std::ranges::replace_if(shown, [](unsigned char c) { return c < ' '; }, '?');
  return fail(ErrorCode::kInvalid, "tar member '" + shown + "' is not a path inside a data directory",
              "Use a tar file created by pg_basebackup.");
}

std::optional<std::string> tar_destination(std::string_view file_name) {
  const std::string_view stem = file_name.substr(0, file_name.find('.'));
  if (!is_one_of(file_name.substr(stem.size()), {".tar", ".tar.gz", ".tar.lz4", ".tar.zst", ".tar.xz", ".tar.bz2"}))
    return std::nullopt;
  if (stem == "base") return "";
  if (stem == "pg_wal") return "pg_wal/";
  if (pg::parse_decimal(stem)) return "pg_tblspc/" + std::string(stem) + "/";
  return std::nullopt;
}

Result<Lsn> parse_backup_label(std::string_view text) {
  if (text.contains("\nINCREMENTAL FROM LSN: "))
    return fail(ErrorCode::kInvalid, "cannot import an incremental backup",
                "Run pg_combinebackup and import its output.");
  const Result<Lsn> start = parse_lsn(text_after(text, "START WAL LOCATION: ", " \n"));
  if (!start) return fail(ErrorCode::kInvalid, "backup_label has no start WAL location", "Take the backup again.");
  return *start;
}

// Each line is "OID LOCATION". A backslash escapes the next character.
Result<Locations> parse_tablespace_map(std::string_view text) {
  const auto damaged = [] { return fail(ErrorCode::kInvalid, "tablespace_map is damaged", "Take the backup again."); };
  Locations locations;
  std::string line;
  for (size_t at = 0; at < text.size(); ++at) {
    if (text[at] != '\n' && text[at] != '\r') {
      line += text[at] == '\\' && at + 1 < text.size() ? text[++at] : text[at];
    } else if (!line.empty()) {
      const size_t space = line.find(' ');
      const auto oid = pg::parse_decimal(line.substr(0, space));
      if (!oid || space == line.npos) return damaged();
      locations[*oid] = line.substr(space + 1);
      line.clear();
    }
  }
  if (!line.empty()) return damaged();
  return locations;
}

std::optional<ManifestFile> parse_manifest_line(std::string_view line) {
  const std::string_view path = text_after(line, R"({ "Path": ")", "\"");
  const auto bytes = number_of<uint64_t>(text_after(line, R"("Size": )", ","), 10);
  if (!bytes || path.contains('\\') || !agent::is_safe_relative_path(path)) return std::nullopt;
  ManifestFile file{std::string(path), *bytes, std::nullopt};
  if (const auto sum = number_of<uint32_t>(text_after(line, R"("CRC32C", "Checksum": ")", "\""), 16))
    file.crc32c = __builtin_bswap32(*sum);  // The manifest prints the bytes in memory order.
  return file;
}

}  // namespace helium::transfer
