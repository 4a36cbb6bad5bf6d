#include "node/log_rotation.hpp"

#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::ingress::log_rotation_test {

TEST_CASE("rotation of the access log replaces only the backup that it made") {
  namespace fs = std::filesystem;
  const fs::path directory =
      fs::temp_directory_path() / ("skiff-rotation-" + std::to_string(::getpid()));
  fs::create_directories(directory);
  const ScopeExit cleanup([&] { fs::remove_all(directory); });
  const std::string log = directory / "access log";
  const auto rotate = [&](const char* text) {
    std::ofstream(log) << text;
    REQUIRE(rotate_log(log).has_value());
  };
  const auto backup = [&](const char* suffix) {
    const auto text = files::read(log + suffix);
    return text ? *text : "absent";
  };
  rotate("first");
  rotate("second");
  REQUIRE(backup(".1") == "second");
  REQUIRE(backup(".2") == "absent");

  std::string kept = "second";
  SECTION("the record is lost") { fs::remove(directory / ".access log.backups"); }
  SECTION("another program takes the name") {
    std::ofstream(directory / "other") << (kept = "foreign");
    fs::rename(directory / "other", log + ".1");
  }
  rotate("third");
  rotate("fourth");
  CHECK(backup(".1") == kept);
  CHECK(backup(".2") == "fourth");
  CHECK(backup(".3") == "absent");
}

}  // namespace skiff::ingress::log_rotation_test
