// Converts values to and from the JSON bodies of documents in control.db. Errors: kCorrupt, and those of StateStore.
#pragma once

#include "common/state/error_codes.h"
#include "common/state/json_documents.h"
#include "control/store/cluster.h"

namespace helium::control {

// Loads and decodes a document. Returns T() if it does not exist.
template <typename T>
Result<T> load_document(const state::Cluster& cluster, const std::string& kind, const std::string& id) {
  const Result<state::Document> found = cluster.state().find(kind, id);
  if (found) return decode_document<T>(kind, found->body);
  if (found.error().code == ErrorCode::kNotFound) return T();
  return fail(found.error());
}

// Loads and decodes the documents that match the query, newest first.
template <typename T>
Result<std::vector<T>> select_documents(const state::Cluster& cluster, const state::DocumentQuery& query) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().records().select(query));
  std::vector<T> values;
  for (const state::Document& each : documents) {
    HELIUM_ASSIGN(values.emplace_back(), decode_document<T>(query.kind, each.body));
  }
  return values;
}

}  // namespace helium::control
