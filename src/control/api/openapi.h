// The API's OpenAPI description. The build generates its definition from docs/reference/openapi.yaml.
#pragma once

namespace helium::api {

extern const char kOpenApiDescription[];

}  // namespace helium::api
