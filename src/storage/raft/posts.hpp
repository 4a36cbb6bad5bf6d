// The body of a POST between servers: whole frames, or a fragment of one that is larger than a
// POST.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::raft {

inline constexpr char kPostFrames = 1;
inline constexpr char kPostFragment = 2;

struct Fragment {
  std::uint64_t id = 0;
  std::uint32_t number = 0;
  std::uint32_t count = 0;
  std::string_view bytes;
};
struct Post {
  std::vector<std::string_view> frames;  // within the body
  std::optional<Fragment> fragment;
};

std::string encode_frames(const std::vector<std::string>& frames);
std::string encode_fragment(const Fragment& fragment);
Result<Post> decode_post(std::string_view body);

// Reassembles frames. Each sender's fragments arrive in order, one frame at a time.
class Reassembler {
 public:
  // Returns the frame once its last fragment arrives. Fails with too_large beyond `max_bytes`.
  Result<std::optional<std::string>> add(const std::string& from, const Fragment& fragment,
                                         std::size_t max_bytes);

 private:
  struct Partial {
    std::uint64_t id = 0;
    std::uint32_t next = 0;
    std::uint32_t count = 0;
    std::string bytes;
  };
  std::map<std::string, Partial> partial_;
};

}  // namespace skiff::raft
