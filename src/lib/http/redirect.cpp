// HTTP redirect handling.
#include "skiff/lib/http/redirect.hpp"

#include <filesystem>

#include "skiff/lib/base/text.hpp"

namespace skiff::http {

std::string resolve_location(const Url& from, std::string location) {
  const std::string scheme = from.tls ? "https:" : "http:";
  if (location.starts_with("//")) {
    location = scheme + location;
  } else if (location.find(':') >= location.find_first_of("/?#")) {  // no scheme: a path
    const std::string path = from.target.substr(0, from.target.find('?'));
    if (location.starts_with('?')) location = path + location;
    if (!location.starts_with('/')) {
      const std::size_t query = std::min(location.find('?'), location.size());
      // Each redirect could add to the path, whose components take much memory.
      constexpr std::size_t kMaxPathBytes = 8192;
      if (path.size() + query > kMaxPathBytes) return "";
      const auto resolved = std::filesystem::path(path).parent_path() / location.substr(0, query);
      location = resolved.lexically_normal().string() + location.substr(query);
    }
    location = scheme + "//" + from.authority() + location;
  }
  return location.substr(0, location.find('#'));
}

bool same_origin(std::string_view a, std::string_view b) {
  const auto first = Url::parse(a);
  const auto second = Url::parse(b);
  return first && second && first->tls == second->tls && first->port == second->port &&
         iequals(first->host, second->host);
}

}  // namespace skiff::http
