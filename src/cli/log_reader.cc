#include "cli/log_reader.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/log_file.h"
#include "common/io/untrusted_file.h"

namespace helium::cli {
namespace {

// PostgreSQL's user owns the endpoint's directory, and could replace a log with a symlink or a pipe.
Fd open_log(const std::string& path) { return open_untrusted_file(path, O_RDONLY).value_or(Fd()); }

// A log is rotated long before it reaches these limits. Of a larger file, only the end is read.
constexpr size_t kUnreadBytesMax = 2 * kLogFileBytes;
constexpr ptrdiff_t kUnreadLinesMax = 500'000;

}  // namespace

void LogReader::take(const Fd& file) {
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) != 0) return;
  offset_ = std::max<off_t>(offset_, status.st_size - static_cast<off_t>(kUnreadBytesMax));
  char bytes[65536];
  for (ssize_t got; offset_ < status.st_size && (got = ::pread(file.get(), bytes, sizeof bytes, offset_)) > 0;
       offset_ += got)
    unfinished_.append(bytes, got);
  if (unfinished_.size() > kUnreadBytesMax) unfinished_.erase(0, unfinished_.size() - kUnreadBytesMax);
}

std::vector<std::string> LogReader::read() {
  struct stat named {}, held {};
  if (Fd present = open_log(path_); present && ::fstat(present.get(), &named) == 0) {
    const bool is_another = !file_ || ::fstat(file_.get(), &held) != 0 || held.st_ino != named.st_ino;
    if (is_another) {
      take(file_);
      file_ = std::move(present);
      offset_ = 0;
    } else if (named.st_size < offset_) {  // Rotation moved the start of the file to the ".1" file.
      const Fd front = open_log(path_.string() + ".1");
      take(front);
      offset_ = front && ::fstat(front.get(), &held) == 0 && offset_ - held.st_size <= named.st_size ? offset_ - held.st_size : 0;
    }
  }
  take(file_);
  std::vector<std::string> lines;
  size_t begin = 0;
  for (ptrdiff_t count = std::ranges::count(unfinished_, '\n'); count > kUnreadLinesMax; --count)
    begin = unfinished_.find('\n', begin) + 1;
  for (size_t end; (end = unfinished_.find('\n', begin)) != std::string::npos; begin = end + 1)
    lines.push_back(unfinished_.substr(begin, end - begin));
  unfinished_.erase(0, begin);
  return lines;
}

LogLine read_log_line(const std::string& line) {
  constexpr size_t kDateSize = 10, kTimeSize = 23;
  LogLine read{.text = line};
  nlohmann::json record = nlohmann::json::parse(line, nullptr, false);
  if (record.is_object() && record["ts"].is_string() && record["level"].is_string() && record["msg"].is_string()) {
    read.level = record["level"].get<std::string>();
    read.text = record["ts"].get<std::string>().substr(0, kTimeSize) + " " + read.level + " " + record["msg"].get<std::string>();
    for (const auto& [name, value] : record.items()) {
      if (name != "ts" && name != "level" && name != "msg" && value.is_primitive()) read.text += " " + name + "=" + value.dump();
    }
  }
  if (read.text.size() > kTimeSize && read.text[4] == '-' && read.text[13] == ':') {
    read.text[kDateSize] = ' ';
    read.time = read.text.substr(0, kTimeSize);
  }
  std::ranges::replace_if(read.text, [](unsigned char c) { return c < ' ' && c != '\t'; }, '?');
  return read;
}

}  // namespace helium::cli
