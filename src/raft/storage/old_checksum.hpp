// The legacy checksum of version 1 entries and format 1 files. Used only for reading.
#pragma once

#include <cstdint>
#include <string_view>

namespace skiff::raft {

std::uint64_t old_checksum(std::string_view bytes, std::uint64_t seed = 0);

}  // namespace skiff::raft
