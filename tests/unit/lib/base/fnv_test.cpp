#include "skiff/lib/base/fnv.hpp"

#include <catch2/catch_test_macros.hpp>

namespace fnv_test {

using namespace skiff;

TEST_CASE("FNV-1a values are stable") {
  STATIC_CHECK(fnv1a_32("") == 0x811c9dc5U);
  STATIC_CHECK(fnv1a_32("foobar") == 0xbf9cf968U);
  STATIC_CHECK(fnv1a_64("") == 0xcbf29ce484222325U);
  STATIC_CHECK(fnv1a_64("foobar") == 0x85944171f73967e8U);
  STATIC_CHECK(fnv1a_64("bar", fnv1a_64("foo")) == fnv1a_64("foobar"));
  // The signedness of char differs between amd64 and arm64.
  STATIC_CHECK(fnv1a_32("\xff") == 0x7a0b824eU);
  STATIC_CHECK(fnv1a_64("\xff") == 0xaf64724c8602eb6eU);
}

}  // namespace fnv_test
