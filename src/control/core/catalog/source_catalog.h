// The catalog of a timeline that follows a source. No primary reports it, so the catalog lists the roles and
// databases as an adoption will leave them. Its passwords are Helium's own, and open only read-only sessions.
//
// The caller of a stage_…() function must hold the cluster lock. predict_adopted_catalog() is pure.

#pragma once

#include "common/wire/source/messages.h"
#include "control/core/catalog/catalog.h"

namespace helium::control {

// Returns the roles and databases that `source` has after an adoption. The entries of `known` keep their passwords.
Catalog predict_adopted_catalog(const wire::SourceCatalog& source, const Catalog& known, state::UnixMillis now);

// Call this when a followed timeline is planned, and whenever the roles or databases of its source change.
Status stage_source_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                            const wire::SourceCatalog& source, bool needs_reindex);

// Call this in the commit that ends the following and plans the primary. `end_lsn` is the end of the source's WAL.
Status stage_cutover_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                             Lsn end_lsn, wire::SourceMode mode);

}  // namespace helium::control
