skiff_module(localcluster FEATURE COLD MODULES backup commands LIBS skiff::archive skiff::xxhash)
