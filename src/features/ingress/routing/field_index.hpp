// Finds a request's headers and query parameters by name. A client can send thousands, and each of
// a host's routes may ask for some, so they are sorted on first use.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

class FieldIndex {
 public:
  // `request` must outlive this object, and not change.
  explicit FieldIndex(const http::Request& request) : request_(request) {}

  // These return the first value with that name, or null.
  const std::string* header(std::string_view name);
  const std::string* parameter(std::string_view name);

 private:
  const http::Request& request_;
  std::vector<std::pair<std::string_view, const std::string*>> headers_, parameters_;
};

}  // namespace skiff::ingress
