// What stood in place of store::checksum() in entries of version 1 and files of format 1: those are
// still read, and nothing is written with it.
#pragma once

#include <cstdint>
#include <string_view>

namespace skiff::raft {

std::uint64_t old_checksum(std::string_view bytes, std::uint64_t seed = 0);

}  // namespace skiff::raft
