// An image whose program does nothing until it is stopped. A CRI runtime uses its sandbox image.
#pragma once

namespace skiff::runtime {

inline constexpr const char* kPauseImage = "skiff/pause:latest";

}  // namespace skiff::runtime
