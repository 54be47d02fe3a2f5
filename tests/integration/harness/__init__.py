"""Support code of the integration tests: clusters, stock servers, and clients of the API."""
