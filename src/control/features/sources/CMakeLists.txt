add_component(sources UNOPTIMIZED PRECOMPILED control DEPS core)
