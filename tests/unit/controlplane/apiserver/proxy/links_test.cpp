#include "proxy/links.hpp"

#include <catch2/catch_test_macros.hpp>

namespace links_test {

using namespace skiff::apiserver;

namespace {
const ProxyLocation kLocation{"/api/v1/namespaces/a/pods/web/proxy", "10.42.0.7:80",
                              "localhost:8001"};
const std::string kPrefix = kLocation.prefix;
}  // namespace

TEST_CASE("links in proxied responses are rewritten") {
  CHECK(rewrite_url("/x", kLocation) == kPrefix + "/x");
  CHECK(rewrite_url("/", kLocation) == kPrefix + "/");
  CHECK(rewrite_url("http://10.42.0.7:80/x?y=/z", kLocation) == kPrefix + "/x?y=/z");
  CHECK(rewrite_url("http://localhost:8001/x", kLocation) ==
        "http://localhost:8001" + kPrefix + "/x");
  for (const std::string same : {"x/y", "#top", "?a=/b", "https://example.org/x", "//example.org/x",
                                 "mailto:a@example.org", ""}) {
    CHECK(rewrite_url(same, kLocation) == same);
  }
  CHECK(rewrite_url(kPrefix + "/x", kLocation) == kPrefix + "/x");
}

TEST_CASE("only the links of a proxied HTML page are changed") {
  const auto rewritten = [](const std::string& html) { return rewrite_html(html, kLocation); };
  CHECK(rewritten(R"(<a href="/rewriteme">test</a>)") ==
        "<a href=\"" + kPrefix + "/rewriteme\">test</a>");
  CHECK(rewritten("<IMG alt=/x SRC=/a.png><br/>") == "<IMG alt=/x SRC=" + kPrefix + "/a.png><br/>");
  CHECK(rewritten("<form a b='c' action = '/go' >") ==
        "<form a b='c' action = '" + kPrefix + "/go' >");
  for (const std::string same :
       {"a < b and /x", "<!-- <a href=\"/x\"> -->", "<script>s = '<a href=\"/x\">'</script>",
        "<a href", "<a href=", "<a href=\"", "<", "</a>", "<p title=\"/x\">", ""}) {
    CHECK(rewritten(same) == same);
  }
}

// Takes minutes if the work is quadratic.
TEST_CASE("a proxied page may have many scripts") {
  std::string page;
  for (int i = 0; i < 200'000; ++i) page += "<script></b><a href=/x></SCRIPT>";
  const std::string out = rewrite_html(page + "<a href=/x><style></", kLocation);
  REQUIRE(out.starts_with(page));
  CHECK(out.substr(page.size()) == "<a href=" + kPrefix + "/x><style></");
}

TEST_CASE("a page that would grow too much keeps its links") {
  std::string page;
  for (int i = 0; i < 1000; ++i) page += "<a href=/>";
  CHECK(rewrite_html(page, {.prefix = std::string(10'000, '/')}).size() == page.size());
}

}  // namespace links_test
