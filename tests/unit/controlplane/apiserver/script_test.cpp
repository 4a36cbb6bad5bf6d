// Runs every script in testdata.
#include "script.hpp"
#include "support/source_path.hpp"

namespace skiff::test::script_test {

TEST_CASE("scripted requests and responses") {
  for (const auto& entry : std::filesystem::directory_iterator(
           test::source_path("tests/unit/controlplane/apiserver/testdata"))) {
    if (entry.path().extension() != ".txt") continue;
    DYNAMIC_SECTION(entry.path().stem().string()) { Script(entry.path()).run(); }
  }
}

}  // namespace skiff::test::script_test
