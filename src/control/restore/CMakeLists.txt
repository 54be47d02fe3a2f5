add_component(restore DEPS core backup)
target_compile_options(restore PRIVATE ${HELIUM_BARELY_OPTIMIZED})
