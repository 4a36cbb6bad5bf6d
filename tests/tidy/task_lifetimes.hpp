// Makes Clang reject a Task that outlives a temporary or local variable that its call refers to.
// ./dev lint includes this before each unity file, which ends with SKIFF_END_OF_UNIT.
//
// It cannot be part of task.hpp. coro_lifetimebound works only together with coro_return_type,
// which rejects every function that returns a Task and is neither a coroutine nor a coro_wrapper,
// including those of Asio and std::function. Only a pragma around the whole unit marks them all.
#pragma once

#pragma clang diagnostic error "-Wdangling"
#pragma clang diagnostic error "-Wreturn-stack-address"

#pragma clang attribute push([[clang::coro_wrapper]], apply_to = function)
#define SKIFF_END_OF_UNIT _Pragma("clang attribute pop")

// Clang 19 traces a string_view argument to its string only if the conversion is lifetimebound, and
// ignores that on a redeclaration. So this rewrites libstdc++'s `operator __sv_type()`, and leaves
// its body to an unused function. No code is generated with this file.
#define __sv_type(...) SKIFF_STRING_VIEW##__VA_OPT__(_OF)(__VA_ARGS__)
#define SKIFF_STRING_VIEW_OF(...) __sv_type(__VA_ARGS__)
#define SKIFF_STRING_VIEW()                                                        \
  __sv_type() const noexcept [[clang::lifetimebound]] { return {data(), size()}; } \
  __sv_type unused()
#include <string>
#undef __sv_type

namespace boost::asio {
template <class T, class Executor>
class [[clang::coro_return_type, clang::coro_lifetimebound]] awaitable;
}
