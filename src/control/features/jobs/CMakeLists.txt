add_component(jobs UNOPTIMIZED PRECOMPILED control DEPS core)
