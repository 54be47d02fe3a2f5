add_component(election UNOPTIMIZED PRECOMPILED control DEPS store node)
