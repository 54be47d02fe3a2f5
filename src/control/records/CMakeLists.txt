add_component(records UNOPTIMIZED PRECOMPILED control DEPS state)
