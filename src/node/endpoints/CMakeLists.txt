add_component(node_endpoints UNOPTIMIZED PRECOMPILED control DEPS records node limits sandbox FUZZED compute_messages.cc)
