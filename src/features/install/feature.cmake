skiff_module(features/install COLD MODULES server)
