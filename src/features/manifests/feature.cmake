skiff_module(features/manifests COLD MODULES controllers daemon)
