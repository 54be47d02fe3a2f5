// fmt formatters for Helium's types. "{}" formats an LSN, id, relation, segment or key with its to_string().
// Include this header only in .cc files, because fmt is slow to compile.

#pragma once

#include <fmt/format.h>

#include <string_view>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/io/net.h"
#include "pageserver/layer/key.h"
#include "common/pg/rel.h"
#include "common/base/shard_id.h"

// From version 10, fmt uses the format_as() functions that these types have.
#if FMT_VERSION < 100000
namespace helium::pageserver::format_detail {
template <typename T>
struct ToStringFormatter : fmt::formatter<std::string_view> {
  template <typename Context>
  auto format(const T& value, Context& context) const {
    using helium::to_string;
    return fmt::formatter<std::string_view>::format(to_string(value), context);
  }
};
}  // namespace helium::pageserver::format_detail

template <>
struct fmt::formatter<helium::Lsn> : helium::pageserver::format_detail::ToStringFormatter<helium::Lsn> {};
template <>
struct fmt::formatter<helium::HostPort> : helium::pageserver::format_detail::ToStringFormatter<helium::HostPort> {};
template <>
struct fmt::formatter<helium::TenantTimelineId>
    : helium::pageserver::format_detail::ToStringFormatter<helium::TenantTimelineId> {};
template <>
struct fmt::formatter<helium::ShardId> : helium::pageserver::format_detail::ToStringFormatter<helium::ShardId> {};
template <typename Tag>
struct fmt::formatter<helium::Id<Tag>> : helium::pageserver::format_detail::ToStringFormatter<helium::Id<Tag>> {};
template <>
struct fmt::formatter<helium::pg::RelTag> : helium::pageserver::format_detail::ToStringFormatter<helium::pg::RelTag> {};
template <>
struct fmt::formatter<helium::pg::SlruSegment>
    : helium::pageserver::format_detail::ToStringFormatter<helium::pg::SlruSegment> {};
template <>
struct fmt::formatter<helium::layer::Key> : helium::pageserver::format_detail::ToStringFormatter<helium::layer::Key> {};
#endif
