add_component(findings UNOPTIMIZED PRECOMPILED control DEPS controller copies people sources)
