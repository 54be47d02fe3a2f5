add_component(relay DEPS node http wire)
target_compile_options(relay PRIVATE ${HELIUM_BARELY_OPTIMIZED})
