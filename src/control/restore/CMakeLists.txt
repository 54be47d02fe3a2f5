add_component(restore UNOPTIMIZED PRECOMPILED control DEPS core backup nodes)
