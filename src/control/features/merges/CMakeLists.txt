add_component(merges UNOPTIMIZED PRECOMPILED control DEPS jobs diff_identities)
