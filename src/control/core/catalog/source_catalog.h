// The roles and databases of a timeline whose WAL an outside server writes. The caller must hold the cluster lock.

#pragma once

#include "common/wire/source/messages.h"
#include "control/core/catalog/catalog.h"

namespace helium::control {

Status stage_source_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                            const wire::SourceCatalog& source, bool needs_reindex);
Status stage_cutover_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                             Lsn end_lsn);

}  // namespace helium::control
