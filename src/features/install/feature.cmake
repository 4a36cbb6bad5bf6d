skiff_module(features/install COLD MODULES diagnostics server)
