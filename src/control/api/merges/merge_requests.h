// The routes of merge requests (docs/reference/permissions.md has the rules).
#pragma once

namespace helium::api {

Routes merge_request_routes();

}  // namespace helium::api
