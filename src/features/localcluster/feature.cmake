skiff_module(features/localcluster COLD MODULES backup commands LIBS skiff::archive skiff::fuse skiff::xxhash)
