// Metrics that are collected from tenants, stores and caches at each scrape. docs/reference/metrics.md lists their
// names and meanings.

#pragma once

#include "pageserver/metrics.h"
#include "pageserver/tenant/tenants.h"

namespace helium::pageserver {

void append_scraped_metrics(const Tenants& tenants, std::vector<prometheus::MetricFamily>& families);

}  // namespace helium::pageserver
