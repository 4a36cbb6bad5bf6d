// Query strings are read as Go's HTTP server reads them.
#include <map>

#include "parser.hpp"
#include "support/go_verdicts.hpp"

namespace skiff::http::go_libraries_test {

TEST_CASE("as in Go: query strings") {
  skiff::test::check_go_verdicts("queries", [](const std::string& text) {
    Request request{.target = "/?" + text};
    if (split_target(request)) return std::string(skiff::test::kRefused);
    std::multimap<std::string, std::string> by_name(request.query.begin(), request.query.end());
    Query sorted;
    for (const auto& [name, value] : by_name) sorted.add(name, value);
    return fmt::format("{} {}", sorted.to_string(), Query::parse(text).has_value());
  });
}

}  // namespace skiff::http::go_libraries_test
