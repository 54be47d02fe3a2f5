add_component(node UNOPTIMIZED DEPS state http wire FUZZED node_messages.cc)
