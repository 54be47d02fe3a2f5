add_component(control_sim UNOPTIMIZED PRECOMPILED control DEPS api)
