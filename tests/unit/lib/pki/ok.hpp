// ok() prints an unexpected Result, which Catch2 cannot do.
#pragma once

#include <catch2/catch_message.hpp>

#include "skiff/lib/base/result.hpp"

template <class T>
bool ok(const skiff::Result<T>& result) {
  if (!result) UNSCOPED_INFO("error: " << result.error().message);
  return result.has_value();
}
