skiff_module(simulated FEATURE COLD MODULES cli controllers feature registry scheduler)
