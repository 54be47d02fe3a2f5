add_component(node DEPS state http wire FUZZED node_messages.cc)
target_compile_options(node PRIVATE ${HELIUM_BARELY_OPTIMIZED})
