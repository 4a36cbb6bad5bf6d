#include "proxy/links.hpp"

#include <catch2/catch_test_macros.hpp>

using namespace skiff::apiserver;

namespace {
const ProxyLocation kPlace{"/api/v1/namespaces/a/pods/web/proxy", "10.42.0.7:80", "localhost:8001"};
const std::string kPrefix = kPlace.prefix;
}  // namespace

TEST_CASE("links in proxied responses are rewritten") {
  CHECK(rewrite_url("/x", kPlace) == kPrefix + "/x");
  CHECK(rewrite_url("/", kPlace) == kPrefix + "/");
  CHECK(rewrite_url("http://10.42.0.7:80/x?y=/z", kPlace) == kPrefix + "/x?y=/z");
  CHECK(rewrite_url("http://localhost:8001/x", kPlace) == "http://localhost:8001" + kPrefix + "/x");
  for (const std::string same : {"x/y", "#top", "?a=/b", "https://example.org/x", "//example.org/x",
                                 "mailto:a@example.org", ""}) {
    CHECK(rewrite_url(same, kPlace) == same);
  }
  CHECK(rewrite_url(kPrefix + "/x", kPlace) == kPrefix + "/x");
}

TEST_CASE("only the links of a proxied HTML page are changed") {
  const auto changed = [](const std::string& html) { return rewrite_html(html, kPlace); };
  CHECK(changed(R"(<a href="/rewriteme">test</a>)") ==
        "<a href=\"" + kPrefix + "/rewriteme\">test</a>");
  CHECK(changed("<IMG alt=/x SRC=/a.png><br/>") == "<IMG alt=/x SRC=" + kPrefix + "/a.png><br/>");
  CHECK(changed("<form a b='c' action = '/go' >") ==
        "<form a b='c' action = '" + kPrefix + "/go' >");
  for (const std::string same :
       {"a < b and /x", "<!-- <a href=\"/x\"> -->", "<script>s = '<a href=\"/x\">'</script>",
        "<a href", "<a href=", "<a href=\"", "<", "</a>", "<p title=\"/x\">", ""}) {
    CHECK(changed(same) == same);
  }
}
