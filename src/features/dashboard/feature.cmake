skiff_module(features/dashboard COLD MODULES diagnostics history kubectl localcluster)
