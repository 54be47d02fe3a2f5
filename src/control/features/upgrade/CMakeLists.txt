add_component(upgrade UNOPTIMIZED PRECOMPILED control DEPS copies)
