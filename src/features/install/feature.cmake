skiff_module(features/install COLD MODULES agent store)
