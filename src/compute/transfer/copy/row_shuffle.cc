#include "compute/transfer/copy/row_shuffle.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "common/auth/random.h"
#include "common/io/durable_file.h"

namespace helium::transfer {
namespace {

constexpr size_t kShuffleFiles = 64, kShuffleReadBytes = 1 << 20;

}  // namespace

size_t RowShuffle::random_below(size_t limit) {
  if (unused_random_.empty()) unused_random_ = auth::random_bytes(256);
  const size_t rest = unused_random_.size() - sizeof(uint64_t);
  const auto number = load<uint64_t>(&unused_random_[rest]);
  unused_random_.resize(rest);
  return number % limit;  // The limit is so far below 2^64 that the bias cannot be measured.
}

std::vector<std::string_view> RowShuffle::split_rows() const {
  std::vector<std::string_view> rows;
  rows.reserve(row_count_);
  for (std::string_view rest = rows_; !rest.empty(); rest.remove_prefix(rows.back().size()))
    rows.push_back(rest.substr(0, rest.find('\n') + 1));
  return rows;
}

Status RowShuffle::add(std::string_view row) {
  CHECK(row.ends_with('\n'));
  rows_ += row;
  // A single row stays in memory, because distributing it would never end.
  if (++row_count_ == 1 || rows_.size() + row_count_ * sizeof(std::string_view) <= memory_bytes_) return {};
  return write_to_files();
}

Status RowShuffle::write_to_files() {
  while (files_.size() < kShuffleFiles) {
    const std::string path = dir_ + "/shuffle";
    HELIUM_ASSIGN(Fd fd, open_file(path, O_CREAT | O_EXCL | O_RDWR, 0600));
    if (::unlink(path.c_str()) != 0) return fail_errno("remove a temporary file", errno);
    files_.push_back({std::move(fd)});
  }
  std::vector<std::string> additions(kShuffleFiles);
  for (const std::string_view row : split_rows()) additions[random_below(kShuffleFiles)] += row;
  for (size_t i = 0; i < kShuffleFiles; ++i) {
    HELIUM_TRY(pwrite_all(files_[i].fd, as_bytes(additions[i]), files_[i].bytes));
    files_[i].bytes += additions[i].size();
  }
  rows_.clear();
  row_count_ = 0;
  return {};
}

Status RowShuffle::add_rows_of(File file) {
  std::string text;  // It begins with the incomplete row that the last read has left.
  for (uint64_t offset = 0; offset < file.bytes; offset += kShuffleReadBytes) {
    size_t begin = 0, end = text.size();
    text.resize(end + std::min<uint64_t>(kShuffleReadBytes, file.bytes - offset));
    HELIUM_TRY(pread_exact(file.fd, std::as_writable_bytes(std::span(text).subspan(end)), offset));
    for (; (end = text.find('\n', end)) != text.npos; begin = ++end)
      HELIUM_TRY(add(std::string_view(text).substr(begin, end + 1 - begin)));
    text.erase(0, begin);
  }
  return {};
}

Status RowShuffle::finish(const Consumer& consume) {
  if (files_.empty()) {
    for (std::vector<std::string_view> rows = split_rows(); !rows.empty(); rows.pop_back()) {
      std::swap(rows[random_below(rows.size())], rows.back());
      HELIUM_TRY(consume(rows.back()));
    }
    return {};
  }
  HELIUM_TRY(write_to_files());
  std::string().swap(rows_);
  for (File& file : files_) {
    RowShuffle part(dir_, memory_bytes_);
    HELIUM_TRY(part.add_rows_of(std::move(file)));
    HELIUM_TRY(part.finish(consume));
  }
  return {};
}

}  // namespace helium::transfer
