#include "skiff/lib/linux/selinux.hpp"

#include <catch2/catch_test_macros.hpp>

namespace selinux_test {

using namespace skiff::sys;

TEST_CASE("SELinux labels from a pod's options and the policy's defaults") {
  const auto labels = [](const SelinuxOptions& options, const char* defaults,
                         const char* pod = "") {
    const auto created = compose_labels(options, defaults, pod);
    return created ? created->process + " " + created->files : "refused";
  };
  const char* policy = "# x\nprocess = \"u:r:p:s0\"\nro_file=x\nfile = \"u:o:f:s0\"\n";
  CHECK(labels({{"level", "s0:c1,c2"}}, policy) == "u:r:p:s0:c1,c2 u:o:f:s0:c1,c2");
  CHECK(labels({{"user", "a"}, {"role", "b"}, {"type", "c"}, {"level", "s1"}}, policy) ==
        "a:b:c:s1 a:o:f:s1");
  CHECK(labels({{"type", "t"}}, "process=u:r:p\nfile=u:o:f") == "u:r:t u:o:f");
  CHECK(labels({{"level", "s0"}}, "").starts_with("system_u:system_r:container_t:s0 "));
  CHECK(labels({{"type", "t"}}, policy, "one") != labels({{"type", "t"}}, policy, "other"));
  CHECK(labels({{"level", "s0\",upperdir=/"}}, policy) == "refused");
  CHECK(labels({{"type", "t:s0"}}, policy) == "refused");
}

}  // namespace selinux_test
