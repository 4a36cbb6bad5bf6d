skiff_module(features/helm COLD MODULES controllers daemon)
