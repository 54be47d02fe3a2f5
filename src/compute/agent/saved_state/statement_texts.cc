#include "compute/agent/saved_state/statement_texts.h"

#include <algorithm>

#include "compute/vfs/preload/postgres/statistics.h"

namespace helium::agent {
namespace {

bool is_decimal_digit(char c) { return c >= '0' && c <= '9'; }

bool continues_identifier(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || is_decimal_digit(c) || c == '_' || c == '$' ||
         static_cast<unsigned char>(c) >= 0x80;
}

// Returns the offset of the first quote or dollar quote outside of comments and quoted identifiers, or npos.
size_t find_string_constant(std::string_view sql) {
  size_t comment_depth = 0;
  for (size_t at = 0; at < sql.size(); ++at) {
    const std::string_view rest = sql.substr(at);
    if (rest.starts_with("/*") || (comment_depth > 0 && rest.starts_with("*/"))) {
      comment_depth = rest[0] == '/' ? comment_depth + 1 : comment_depth - 1;
      ++at;
    } else if (comment_depth > 0) {
      continue;
    } else if (rest.starts_with("--") || rest[0] == '"') {
      at = std::min(sql.find_first_of(rest[0] == '"' ? "\"" : "\r\n", at + 1), sql.size());
    } else if (rest[0] == '\'' || (rest[0] == '$' && rest.size() > 1 && !is_decimal_digit(rest[1]) &&
                                   (at == 0 || !continues_identifier(sql[at - 1])))) {
      return at;
    }
  }
  return sql.npos;
}

}  // namespace

std::string cut_at_string_constant(std::string_view sql) {
  const size_t at = find_string_constant(sql);
  return std::string(sql.substr(0, at)) + (at == sql.npos ? "" : "'...'");
}

std::optional<Bytes> cut_statement_texts(ByteView file) {
  ByteReader in(file);
  const uint32_t magic = in.u32(), version = in.u32();
  const auto* layout = std::ranges::find(vfs::kStatementsLayouts, version, &vfs::StatementsLayout::version);
  if (layout == std::end(vfs::kStatementsLayouts) || layout->file_magic != magic) return std::nullopt;
  uint64_t remaining = version >= 1900 ? in.u64() : in.u32();
  ByteWriter out;
  out.raw(file.first(file.size() - in.remaining()));
  const size_t length_at = layout->text_at + sizeof(uint64_t);
  for (; remaining > 0; --remaining) {
    const ByteView entry = in.raw(layout->entry_size);
    if (in.failed()) return std::nullopt;
    const std::string_view text = as_text(in.raw(load<uint32_t>(entry.data() + length_at)));
    if (in.u8() != 0 || in.failed() || text.contains('\0')) return std::nullopt;
    const std::string cut = cut_at_string_constant(text);
    out.raw(entry);
    out.patch_u32(out.size() - entry.size() + length_at, static_cast<uint32_t>(cut.size()));
    out.raw(cut.c_str(), cut.size() + 1);
  }
  out.raw(in.raw(vfs::kStatementsTotalsSize));
  if (!in.done()) return std::nullopt;
  return out.take();
}

}  // namespace helium::agent
