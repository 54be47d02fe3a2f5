// Serves /sql, which runs a statement or a batch of statements for each HTTP request. It authenticates the request
// before it reads the body, and then calls run_transaction(). Any origin may call it, because it ignores cookies.
// docs/protocols/serverless.md describes the requests. Runs on the worker's thread.

#pragma once

#include "proxy/web/exchange.h"

namespace helium::proxy {

Task<HttpResult<void>> serve_sql(Exchange& exchange);

}  // namespace helium::proxy
