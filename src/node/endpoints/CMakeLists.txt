add_component(node_endpoints UNOPTIMIZED DEPS node limits sandbox FUZZED compute_messages.cc)
