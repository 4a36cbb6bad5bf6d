// Annotations with which Clang reports dangling references. Other compilers ignore them.
#pragma once

// SKIFF_LIFETIMEBOUND follows a parameter that the result points into, or a member function whose
// result points into the object. Do not put it on a view's accessors: their results outlive it.
//
// SKIFF_COPIES_ARGUMENTS precedes a function that is not a coroutine, and returns a Task that
// refers to neither the arguments nor the object. It exempts calls from the check in
// tests/tidy/task_lifetimes.hpp.
#if __has_cpp_attribute(clang::coro_disable_lifetimebound)
#define SKIFF_LIFETIMEBOUND [[clang::lifetimebound]]
#define SKIFF_COPIES_ARGUMENTS [[clang::coro_disable_lifetimebound]]
#else
#define SKIFF_LIFETIMEBOUND
#define SKIFF_COPIES_ARGUMENTS
#endif
