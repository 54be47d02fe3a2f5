// Declares the fields of a message or a stored record once, for both writing and reading it.
//
//   struct Lease { TenantId tenant; Lsn lsn; std::optional<int> seconds; };
//   HELIUM_FIELDS(Lease, (tenant_id, tenant), lsn, seconds)
//
// Put the macro into the namespace of the struct. A field is a member, whose name is its key, or a pair (key, member).
// nlohmann::json then converts the struct in both directions:
//
// - Ids and LSNs are text. So is an enum of BOOST_DEFINE_ENUM_CLASS, with the names of enum_name().
// - An empty std::optional is left out, and null is read as one.
// - Unknown keys are ignored, because a later release may have added them.
// - A missing key leaves the member's default. With HELIUM_REQUIRED_FIELDS it is an error, except for an optional.
// - An integer must fit its member, also in a list or a map.
//
// Reading throws FieldError. All functions are thread safe.

#pragma once

#include <boost/describe/enum.hpp>
#include <boost/describe/enumerators.hpp>
#include <boost/preprocessor/control/iif.hpp>
#include <boost/preprocessor/punctuation/is_begin_parens.hpp>
#include <boost/preprocessor/seq/for_each.hpp>
#include <boost/preprocessor/variadic/to_seq.hpp>
#include <limits>
#include <nlohmann/json.hpp>
#include <optional>
#include <ranges>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"

// Defines only visit_fields(value, visit), which calls visit(key, member) for each field. Other encodings use that.
#define HELIUM_FIELD_LIST(Type, ...)                                                    \
  template <::helium::field_codec::Is<Type> Value, typename Visit>                      \
  void visit_fields(Value& value, Visit&& visit) {                                      \
    BOOST_PP_SEQ_FOR_EACH(HELIUM_VISIT_FIELD, ~, BOOST_PP_VARIADIC_TO_SEQ(__VA_ARGS__)) \
  }
#define HELIUM_FIELDS(Type, ...) HELIUM_JSON_FIELDS(Type, false, __VA_ARGS__)
#define HELIUM_REQUIRED_FIELDS(Type, ...) HELIUM_JSON_FIELDS(Type, true, __VA_ARGS__)

#define HELIUM_VISIT_FIELD(round, unused, field) \
  BOOST_PP_IIF(BOOST_PP_IS_BEGIN_PARENS(field), HELIUM_VISIT_PAIR, HELIUM_VISIT_MEMBER)(field)
#define HELIUM_VISIT_PAIR(pair) HELIUM_VISIT_KEY pair
#define HELIUM_VISIT_MEMBER(member) HELIUM_VISIT_KEY(member, member)
#define HELIUM_VISIT_KEY(key, member) visit(#key, value.member);
// The functions are templates, so that only the units that use them compile them.
#define HELIUM_JSON_FIELDS(Type, are_required, ...)                       \
  HELIUM_FIELD_LIST(Type, __VA_ARGS__)                                    \
  template <::helium::field_codec::Is<Type> Value>                        \
  void to_json(nlohmann::json& out, const Value& value) {                 \
    out = nlohmann::json::object();                                       \
    visit_fields(value, ::helium::field_codec::Writer{out});              \
  }                                                                       \
  template <::helium::field_codec::Is<Type> Value>                        \
  void from_json(const nlohmann::json& in, Value& value) {                \
    visit_fields(value, ::helium::field_codec::Reader{in, are_required}); \
  }

namespace helium {

// Its text names the field, as in "proxy.listen.port is missing". It never quotes a value, which could be a secret.
struct FieldError : nlohmann::json::exception {
  FieldError(std::string field_path, std::string field_problem);
  std::string path, problem;
};

namespace field_codec {

template <typename Value, typename Type>
concept Is = std::same_as<std::remove_const_t<Value>, Type>;
template <typename T>
concept NamedEnum = std::is_enum_v<T> && boost::describe::has_describe_enumerators<T>::value;
template <typename T>
concept Optional = std::same_as<T, std::optional<typename T::value_type>>;

std::string snake_case(std::string_view enumerator);
void check_integer(const nlohmann::json& in, int64_t min, uint64_t max);
// Returns the index of the name, or else that of "unknown" if the list has that name.
size_t find_name(const nlohmann::json& in, const std::vector<std::string>& names);

template <template <typename...> typename List, typename... Enumerators>
const std::vector<std::string>& names_of(List<Enumerators...>) {
  static const auto* const names = new std::vector<std::string>{snake_case(Enumerators::name)...};
  return *names;
}

}  // namespace field_codec

// Returns "restore_table" for kRestoreTable. These names are stored, so renaming an enumerator changes a format.
template <field_codec::NamedEnum Enum>
const std::string& enum_name(Enum value) {
  return field_codec::names_of(boost::describe::describe_enumerators<Enum>()).at(static_cast<size_t>(value));
}

namespace field_codec {

struct Writer {
  nlohmann::json& out;

  template <typename T>
  void operator()(const char* key, const T& value) const {
    if constexpr (Optional<T>) {
      if (value) (*this)(key, *value);
    } else if constexpr (NamedEnum<T>) {
      out[key] = enum_name(value);
    } else if constexpr (Is<T, TenantId> || Is<T, TimelineId> || Is<T, Lsn>) {
      out[key] = to_string(value);
    } else {
      out[key] = value;
    }
  }
};

// Throws FieldError unless each integer of a T fits. nlohmann::json would convert any number, with undefined behavior
// if it is too large.
template <typename T>
void check_integers(const nlohmann::json& in) {
  if constexpr (std::integral<T> && !Is<T, bool>) {
    check_integer(in, std::numeric_limits<T>::min(), std::numeric_limits<T>::max());
  } else if constexpr (std::is_enum_v<T>) {
    if (in.is_number()) check_integer(in, 0, std::numeric_limits<std::underlying_type_t<T>>::max());
  } else if constexpr (requires { typename T::first_type; }) {
    check_integers<typename T::first_type>(in.at(0));
    check_integers<typename T::second_type>(in.at(1));
  } else if constexpr (std::ranges::range<T> && !Is<T, std::string> && !Is<T, nlohmann::json>) {
    if (in.is_array()) {  // A map whose keys are not text is an array of pairs.
      for (const nlohmann::json& each : in) check_integers<std::ranges::range_value_t<T>>(each);
    } else if constexpr (requires { typename T::mapped_type; }) {
      for (const nlohmann::json& each : in) check_integers<typename T::mapped_type>(each);
    }
  }
}

struct Reader {
  const nlohmann::json& object;
  bool are_required;

  template <typename T>
  void operator()(const char* key, T& value) const {
    read_field(key, are_required && !Optional<T>, read<T>, &value);
  }

  void read_field(const char* key, bool is_required, void (*convert)(const nlohmann::json&, void*), void* member) const;

  template <typename T>
  static void read(const nlohmann::json& in, void* member) {
    T& value = *static_cast<T*>(member);
    if constexpr (Optional<T>) {
      in.is_null() ? value.reset() : read<typename T::value_type>(in, &value.emplace());
    } else if constexpr (NamedEnum<T>) {
      value = static_cast<T>(find_name(in, names_of(boost::describe::describe_enumerators<T>())));
    } else if constexpr (Is<T, TenantId> || Is<T, TimelineId>) {
      value.bytes = parse_id_bytes("id", in.get<std::string>()).value();
    } else if constexpr (Is<T, Lsn>) {
      value = parse_lsn(in.get<std::string>()).value();
    } else {
      check_integers<T>(in);
      in.get_to(value);
    }
  }
};

}  // namespace field_codec

// Reads one field by the same rules. A missing key is an error, unless there is a `fallback`.
template <typename T>
T get_field(const nlohmann::json& object, const char* key, std::optional<T> fallback = {}) {
  T value = fallback.value_or(T());
  field_codec::Reader{object, !fallback}(key, value);
  return value;
}

}  // namespace helium
