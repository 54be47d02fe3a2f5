#include "common/wire/proxy_link.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/base/ids.h"

namespace helium::wire {
namespace {

struct LinkEncoder {
  std::string operator()(const LinkOpen& m) const { return fmt::format("open {} {}\n", m.port, m.timeline); }
  std::string operator()(const LinkQuiesce& m) const { return fmt::format("quiesce {}\n", m.epoch); }
  std::string operator()(const LinkRole& m) const {
    return fmt::format("role {} {} {} {}{}\n", m.name, m.oid, m.valid_until, m.verifier,
                       m.is_superuser ? " superuser" : "");
  }
  std::string operator()(const LinkFailed&) const { return "failed\n"; }
  std::string operator()(const LinkRoleRequest& m) const { return fmt::format("ask {}\n", m.name); }
  std::string operator()(const LinkVote& m) const {
    return fmt::format("{} {}\n", m.agrees ? "agree" : "busy", m.epoch);
  }
};

// Splits a line of the proxy link protocol into words, without reporting errors. The caller validates the line by
// encoding the parsed message again and comparing the result with the line.
class LinkWords {
 public:
  explicit LinkWords(std::string_view line) : remaining_(line) {}
  std::string word() {
    std::string taken(remaining_.substr(0, remaining_.find_first_of(" \n")));
    remaining_.remove_prefix(std::min(taken.size() + 1, remaining_.size()));
    return taken;
  }
  std::string digits() {
    const std::string text = word();
    return text.substr(0, text.find_first_not_of("0123456789abcdef"));
  }
  template <typename T>
  T number() {
    const std::string text = word();
    T value = 0;
    std::from_chars(text.data(), text.data() + text.size(), value);
    return value;
  }

 private:
  std::string_view remaining_;
};

std::optional<LinkMessage> parse_link_line(std::string_view line) {
  LinkWords in(line);
  const std::string verb = in.word();
  LinkMessage message = LinkFailed{};
  if (verb == "open") message = LinkOpen{in.number<uint16_t>(), in.digits()};
  if (verb == "quiesce") message = LinkQuiesce{in.number<uint64_t>()};
  if (verb == "role")
    message = LinkRole{in.digits(), in.number<uint32_t>(), in.number<uint64_t>(), in.word(), in.word() == "superuser"};
  if (verb == "ask") message = LinkRoleRequest{in.digits()};
  if (verb == "agree" || verb == "busy") message = LinkVote{in.number<uint64_t>(), verb == "agree"};
  if (encode_link_message(message) != line) return std::nullopt;
  return message;
}

std::string roles_copy_head(std::string_view timeline) { return fmt::format("helium roles 1 {}\n", timeline); }

}  // namespace

std::string hex_name(std::string_view name) {
  return hex({reinterpret_cast<const uint8_t*>(name.data()), name.size()});
}

std::string encode_link_message(const LinkMessage& message) { return std::visit(LinkEncoder(), message); }

Result<std::optional<LinkMessage>> take_link_message(std::string& received) {
  const size_t end = received.find('\n');
  if (std::min(end, received.size()) >= kLinkLineBytes)
    return fail(ErrorCode::kCorrupt, "message between proxy and agent is too long");
  if (end == std::string::npos) return std::nullopt;
  std::optional<LinkMessage> message = parse_link_line(std::string_view(received).substr(0, end + 1));
  if (!message) return fail(ErrorCode::kCorrupt, "malformed message between proxy and agent");
  received.erase(0, end + 1);
  return message;
}

std::string encode_roles_copy(std::string_view timeline, const std::vector<LinkRole>& roles) {
  std::string copy = roles_copy_head(timeline);
  for (const LinkRole& role : roles) copy += encode_link_message(role);
  return copy + "end\n";
}

std::optional<LinkRole> find_in_roles_copy(std::string_view copy, std::string_view timeline, const std::string& name) {
  if (!copy.starts_with(roles_copy_head(timeline)) || !copy.ends_with("\nend\n")) return std::nullopt;
  const size_t at = copy.find("\nrole " + name + " ");
  if (at == std::string_view::npos) return LinkRole{name};
  const std::optional<LinkMessage> message = parse_link_line(copy.substr(at + 1, copy.find('\n', at + 1) - at));
  if (!message) return std::nullopt;
  LinkRole role = std::get<LinkRole>(*message);
  role.is_from_copy = true;
  return role;
}

}  // namespace helium::wire
