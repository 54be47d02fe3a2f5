#include "cli/offline/log_reader.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/base/log_file.h"
#include "common/base/text/json.h"
#include "common/io/untrusted_file.h"

namespace helium::cli {
namespace {

// PostgreSQL's user owns the endpoint's directory, and could replace a log with a symlink or a pipe.
Fd open_log(const std::string& path) { return open_untrusted_file(path, O_RDONLY).value_or(Fd()); }

// Limits on the bytes and lines that one read of a log returns. If more is unread, only the end of the file is read. A
// log is normally rotated long before it reaches these limits.
constexpr size_t kUnreadBytesMax = 2 * kLogFileBytes;
constexpr ptrdiff_t kUnreadLinesMax = 500'000;

}  // namespace

void LogReader::read_new_bytes(const Fd& file) {
  struct stat status{};
  if (!file || ::fstat(file.get(), &status) != 0) return;
  offset_ = std::max<off_t>(offset_, status.st_size - static_cast<off_t>(kUnreadBytesMax));
  char bytes[65536];
  for (ssize_t bytes_read;
       offset_ < status.st_size && (bytes_read = ::pread(file.get(), bytes, sizeof bytes, offset_)) > 0;
       offset_ += bytes_read)
    buffer_.append(bytes, bytes_read);
  if (buffer_.size() > kUnreadBytesMax) buffer_.erase(0, buffer_.size() - kUnreadBytesMax);
}

std::vector<std::string> LogReader::read() {
  struct stat path_stat{}, open_stat{};
  if (Fd reopened = open_log(path_); reopened && ::fstat(reopened.get(), &path_stat) == 0) {
    const bool is_replaced = !file_ || ::fstat(file_.get(), &open_stat) != 0 || open_stat.st_ino != path_stat.st_ino;
    if (is_replaced) {
      read_new_bytes(file_);
      file_ = std::move(reopened);
      offset_ = 0;
    } else if (path_stat.st_size < offset_) {  // Rotation moved the start of the file to the ".1" file.
      const Fd rotated = open_log(path_.string() + ".1");
      read_new_bytes(rotated);
      offset_ = rotated && ::fstat(rotated.get(), &open_stat) == 0 && offset_ - open_stat.st_size <= path_stat.st_size
                    ? offset_ - open_stat.st_size
                    : 0;
    }
  }
  read_new_bytes(file_);
  std::vector<std::string> lines;
  size_t begin = 0;
  for (ptrdiff_t count = std::ranges::count(buffer_, '\n'); count > kUnreadLinesMax; --count)
    begin = buffer_.find('\n', begin) + 1;
  for (size_t end; (end = buffer_.find('\n', begin)) != std::string::npos; begin = end + 1)
    lines.push_back(buffer_.substr(begin, end - begin));
  buffer_.erase(0, begin);
  return lines;
}

LogLine parse_log_line(const std::string& line) {
  constexpr size_t kDateSize = 10, kTimeSize = 23;
  LogLine parsed{.text = line};
  nlohmann::json record = try_parse_json(line);
  if (record.is_object() && record["ts"].is_string() && record["level"].is_string() && record["msg"].is_string()) {
    parsed.level = record["level"].get<std::string>();
    parsed.text = record["ts"].get<std::string>().substr(0, kTimeSize) + " " + parsed.level + " " +
                  record["msg"].get<std::string>();
    for (const auto& [name, value] : record.items()) {
      if (name != "ts" && name != "level" && name != "msg" && value.is_primitive())
        parsed.text += " " + name + "=" + value.dump();
    }
  }
  if (parsed.text.size() > kTimeSize && parsed.text[4] == '-' && parsed.text[13] == ':') {
    parsed.text[kDateSize] = ' ';
    parsed.time = parsed.text.substr(0, kTimeSize);
  }
  std::ranges::replace_if(parsed.text, [](unsigned char c) { return c < ' ' && c != '\t'; }, '?');
  return parsed;
}

}  // namespace helium::cli
