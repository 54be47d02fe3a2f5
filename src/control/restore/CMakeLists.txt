add_component(restore UNOPTIMIZED DEPS core backup nodes)
