add_component(restore UNOPTIMIZED PRECOMPILED control DEPS sources core backup nodes)
