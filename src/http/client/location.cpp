#include "skiff/http/location.hpp"

#include <algorithm>
#include <filesystem>

namespace skiff::http {

std::string resolve_location(const Url& base, std::string location) {
  const std::string scheme = base.tls ? "https:" : "http:";
  if (location.starts_with("//")) {
    location = scheme + location;
  } else if (location.find(':') >= location.find_first_of("/?#")) {  // no scheme: a path
    const std::string path = base.target.substr(0, base.target.find('?'));
    if (location.starts_with('?')) location = path + location;
    if (!location.starts_with('/')) {
      const std::size_t query = std::min(location.find('?'), location.size());
      const auto beside = std::filesystem::path(path).parent_path() / location.substr(0, query);
      location = beside.lexically_normal().string() + location.substr(query);
    }
    location = scheme + "//" + base.authority() + location;
  }
  return location.substr(0, location.find('#'));
}

}  // namespace skiff::http
