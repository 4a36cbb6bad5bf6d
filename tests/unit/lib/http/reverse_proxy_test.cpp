#include "skiff/lib/http/reverse_proxy.hpp"

#include <catch2/catch_test_macros.hpp>

namespace reverse_proxy_test {

TEST_CASE("a proxy forwards only end-to-end headers and keeps their order") {
  skiff::http::Headers headers;
  headers.add("Set-Cookie", "a");
  for (const char* name :
       {"Content-Length", "Expect", "Keep-Alive", "Proxy-Authenticate", "PROXY-Authorization",
        "Proxy-Connection", "TE", "Trailer", "Transfer-Encoding", "Upgrade", "X-One", "X-Two"}) {
    headers.add(name, "dropped");
  }
  headers.add("Connection", "close,,\tx-ONE ");
  headers.add("connection", "X-Two");
  headers.add("X-One-More", "b");
  headers.add("Authorization", "c");
  headers.add("Set-Cookie", "d");
  std::string forwarded;
  for (const auto& field : skiff::http::end_to_end_headers(headers)) {
    forwarded += field.name + "=" + field.value + ";";
  }
  CHECK(forwarded == "Set-Cookie=a;X-One-More=b;Authorization=c;Set-Cookie=d;");
}

}  // namespace reverse_proxy_test
