add_component(clients UNOPTIMIZED DEPS state node backup http object_store pg wire walclient FUZZED safekeeper_listing.cc)
