add_component(restore DEPS core backup nodes)
target_compile_options(restore PRIVATE ${HELIUM_BARELY_OPTIMIZED})
