skiff_module(features/envtest COLD MODULES server)
