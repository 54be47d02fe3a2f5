// Lets a program rewrite a JSON document without losing the fields that a later release has added.
//
// The functions are pure. They descend into objects, and into the elements of arrays that are objects with an "id".

#pragma once

#include <nlohmann/json.hpp>

namespace helium::state {

// Returns the fields that `stored` has and `known` lacks, nested as in `stored`. Returns null if there are none.
nlohmann::json find_unknown_fields(const nlohmann::json& stored, const nlohmann::json& known);
// Adds a result of find_unknown_fields() to `document`. It replaces no value, and adds no element to an array.
void add_unknown_fields(nlohmann::json& document, const nlohmann::json& unknown);

}  // namespace helium::state
