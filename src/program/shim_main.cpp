// The shim as a program of its own, which the static binary embeds (cmake/shim.cmake). Its
// arguments are those of `skiff shim DIR`.
#include "skiff/node/runtime/shim.hpp"

int main(int argc, char** argv) { return skiff::runtime::shim_main(argc - 1, argv + 1); }
