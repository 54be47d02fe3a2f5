// The metrics that are read off tenants, stores and caches when somebody scrapes. Names and meanings: docs/metrics.md.

#pragma once

#include "pageserver/metrics.h"
#include "pageserver/tenants.h"

namespace helium::pageserver {

void append_scraped_metrics(const Tenants& tenants, std::vector<prometheus::MetricFamily>& families);

}  // namespace helium::pageserver
