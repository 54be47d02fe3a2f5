// Reads the locale that a request chooses for a project or a database (docs/guides/locales.md).
#pragma once

#include "control/api/call.h"
#include "control/core/catalog/catalog.h"

namespace helium::api {

// Returns the fields `locale` and `locale_provider` of `input`, or an empty locale if it has neither. Throws if this
// machine's PostgreSQL of that major version does not have the locale. It runs a program, so call it before submit().
control::DatabaseLocale read_locale(Call& call, const Input& input, int pg_version);

}  // namespace helium::api
