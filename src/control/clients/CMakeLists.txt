add_component(clients UNOPTIMIZED DEPS election backup http object_store pg wire walclient FUZZED safekeeper_listing.cc)
