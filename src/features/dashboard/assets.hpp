// The dashboard's static assets, built from web/ and embedded by module.cmake.
#pragma once

#include <span>
#include <string_view>

namespace skiff::dashboard {

struct Asset {
  std::string_view path;  // "/assets/app.js"; the page itself is "/"
  std::string_view type;  // Content-Type
  std::string_view gzip;
};

std::span<const Asset> assets() noexcept;

}  // namespace skiff::dashboard
