#include "control/core/catalog/source_catalog.h"

namespace helium::control {

Status stage_source_catalog(state::Cluster&, const TenantId&, state::TimelineConfig&, const wire::SourceCatalog&,
                            bool) {
  return {};
}
Status stage_cutover_catalog(state::Cluster&, const TenantId&, state::TimelineConfig&, Lsn) { return {}; }

}  // namespace helium::control
