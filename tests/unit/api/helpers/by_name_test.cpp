#include <catch2/catch_test_macros.hpp>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/by_name.hpp"

namespace by_name_test {

using namespace skiff::api;

TEST_CASE("a lookup by name finds the first such item, before and after the list is indexed") {
  Document<corev1::PodSpec> spec;
  for (const char* image : {"first", "second"}) {
    for (int i = 30; i-- > 0;)
      spec.edit().containers().add().set_name("c" + std::to_string(i)).set_image(image);
  }
  const ByName containers(spec->containers());
  for (int i = 0; i < 30; ++i) {
    const std::string name = "c" + std::to_string(i);
    CHECK(containers[name].name() == name);
    CHECK(containers[name].image() == "first");
    for (const std::string& other : {name + "x", std::string(), std::string("d")})
      CHECK_FALSE(containers[other].is_set());
  }
}

}  // namespace by_name_test
