#include "control/api/handlers/locales.h"

#include <cctype>
#include <fmt/format.h>

#include "common/io/privileges.h"
#include "common/process/process.h"
#include "common/state/postgres_builds.h"

namespace helium::api {
namespace {

// PostgreSQL 15 accepts any name for ICU, and silently sorts by the root locale if the language is unknown. These are
// the codes of ISO 639-1, the root locale, and the common languages that only have a longer code.
constexpr std::string_view kIcuLanguages =
    " aa ab ae af ak am an ar as av ay az ba be bg bi bm bn bo br bs ca ce ch co cr cs cu cv cy da de dv dz ee el en eo"
    " es et eu fa ff fi fj fo fr fy ga gd gl gn gu gv ha he hi ho hr ht hu hy hz ia id ie ig ii ik io is it iu ja jv ka"
    " kg ki kj kk kl km kn ko kr ks ku kv kw ky la lb lg li ln lo lt lu lv mg mh mi mk ml mn mr ms mt my na nb nd ne ng"
    " nl nn no nr nv ny oc oj om or os pa pi pl ps pt qu rm rn ro ru rw sa sc sd se sg si sk sl sm sn so sq sr ss st su"
    " sv sw ta te tg th ti tk tl tn to tr ts tt tw ty ug uk ur uz ve vi vo wa wo xh yi yo za zh zu"
    " und ceb chr dsb fil haw hsb kok lkt smn yue ";

bool has_known_language(const std::string& locale) {
  return kIcuLanguages.contains(" " + locale.substr(0, locale.find_first_of("-_@.")) + " ");
}

// A new project has no server yet that could check the locale, so initdb does. It checks its options before it creates
// the data directory. That directory cannot exist, so an error that names it means that the locale is valid.
bool initdb_accepts(Call& call, const control::DatabaseLocale& locale, int pg_version) {
  const std::string directory = "/dev/null/data";
  std::vector<std::string> command{"/usr/bin/env", "-i", "-C", "/", "LC_ALL=C.UTF-8"};
  if (const std::optional<RunAs> user = or_throw(choose_postgres_user())) {
    command.insert(command.end(), {"/usr/bin/setpriv", fmt::format("--reuid={}", user->uid),
                                   fmt::format("--regid={}", user->gid), "--clear-groups", "--no-new-privs"});
  }
  command.insert(command.end(), {(or_throw(state::find_postgres(call.cluster, pg_version)) / "initdb").string(),
                                 "--encoding=UTF8", "--pgdata=" + directory});
  if (locale.provider != "libc") command.push_back("--locale-provider=" + locale.provider);
  command.push_back(fmt::format("--{}locale={}", locale.provider == "libc" ? "" : locale.provider + "-", locale.name));
  return or_throw(process::run_program(command, "")).error.contains(directory);
}

}  // namespace

control::DatabaseLocale read_locale(Call& call, const Input& input, int pg_version) {
  if (!input["locale"] && !input["locale_provider"]) return {};
  const control::DatabaseLocale locale{input["locale_provider"].one_of({"libc", "icu", "builtin"}),
                                       input["locale"].required().text()};
  const auto is_allowed = [](unsigned char c) { return std::isalnum(c) || std::string_view("-_.@=;").contains(c); };
  if (locale.name.empty() || locale.name.size() > 63 || !std::ranges::all_of(locale.name, is_allowed))
    input["locale"].reject("must be the name of a locale, such as en-US or en_US.UTF-8");
  const bool is_icu = locale.provider == "icu", is_builtin = locale.provider == "builtin";
  if (const int first_version = is_builtin ? 17 : is_icu ? 15 : 0; pg_version < first_version)
    input["locale_provider"].reject(fmt::format("{} needs PostgreSQL {} or later", locale.provider, first_version));
  if ((!is_icu || pg_version > 15 || has_known_language(locale.name)) && initdb_accepts(call, locale, pg_version))
    return locale;
  const char* hint = "Choose an installed locale with the encoding UTF-8, or ask the server's operator to install it. "
                     "The provider icu needs no installation, and has locales such as en-US.";
  if (is_icu) hint = "Use a language tag such as en-US. PostgreSQL must have been built with ICU.";
  if (is_builtin) hint = "Use C or C.UTF-8, or PG_UNICODE_FAST from PostgreSQL 18.";
  input["locale"].reject(
      fmt::format("'{}' is not available on this server with the provider {}", locale.name, locale.provider), hint);
}

}  // namespace helium::api
