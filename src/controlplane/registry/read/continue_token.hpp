// The continue token of a paginated LIST: opaque, URL-safe, and valid for five minutes after the
// first page, which is the compaction interval that clients expect.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

struct ContinueToken {
  store::Revision revision = 0;  // -1: the newest, a list that need not be consistent
  std::string after;             // the key of the last item returned, below the resource's prefix
  std::int64_t remaining = -1;   // how many were left when it was made; -1: not counted
  std::int64_t started_at = 0;   // when the first page was read, in seconds since 1970

  std::string encode() const;
  static Result<ContinueToken> decode(std::string_view text);
};

}  // namespace skiff::registry
