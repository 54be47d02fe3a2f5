// Serves the Data API (docs/guides/data-api.md). It authenticates a request by its token before it reads the body,
// translates it into one transaction, and runs that with the token's claims. Runs on the worker's thread.

#pragma once

#include "proxy/web/exchange.h"

namespace helium::proxy {

bool is_for_data_api(const Exchange& exchange);
Task<HttpResult<void>> serve_data_api(Exchange& exchange);

}  // namespace helium::proxy
