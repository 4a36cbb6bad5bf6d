skiff_module(features/ingress MODULES controllers daemon)
