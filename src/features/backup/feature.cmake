skiff_module(features/backup COLD MODULES server LIBS skiff::archive skiff::expat skiff::xxhash)
