skiff_module(features/simulated COLD MODULES cmdutil controllers feature registry scheduler)
