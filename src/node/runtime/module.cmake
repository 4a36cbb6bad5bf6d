# The shim program must not link the static initializers of the other folders.
list(APPEND separate shim)
