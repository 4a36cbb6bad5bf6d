#include "skiff/lib/linux/parallel_removal.hpp"

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <string>

#include "skiff/lib/base/files.hpp"
#include "support/fixture.hpp"

namespace skiff::sys::parallel_removal_test {

TEST_CASE("a parallel removal leaves no file and no descriptor, and nothing outside changed") {
  const test::Directory dir;
  const std::string tree = dir.path + "/tree", outside = dir.path + "/outside";
  for (int i = 0; i < 200; ++i) {  // more than all threads take at once
    std::filesystem::create_directories(fmt::format("{}/{}", tree, i % 3));
    std::ofstream(fmt::format("{}/{}/{}", tree, i % 3, i)) << i;
  }
  std::ofstream(outside) << "canary";
  std::filesystem::create_hard_link(outside, tree + "/hard-link");
  std::filesystem::create_directory_symlink(dir.path, tree + "/link");
  const auto holds_a_file = [&] {
    for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
      std::error_code ec;
      if (std::filesystem::read_symlink(entry, ec).string().starts_with(tree)) return true;
    }
    return false;
  };

  CHECK(test::ok(remove_tree_in_parallel(tree)));
  CHECK_FALSE(holds_a_file());
  CHECK_FALSE(std::filesystem::exists(tree));
  CHECK(files::read_or_empty(outside) == "canary");
  CHECK(test::ok(remove_tree_in_parallel(tree)));
}

}  // namespace skiff::sys::parallel_removal_test
