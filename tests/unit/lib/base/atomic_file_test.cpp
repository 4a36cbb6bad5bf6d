#include "skiff/lib/base/atomic_file.hpp"

#include <sys/stat.h>

#include <catch2/catch_test_macros.hpp>
#include <cstdlib>
#include <filesystem>
#include <thread>

#include "skiff/lib/base/files.hpp"

namespace atomic_file_test {

using namespace skiff;
namespace fs = std::filesystem;

namespace {

struct ExistingFile {
  ExistingFile() {
    REQUIRE(::mkdtemp(directory.data()) != nullptr);
    path = directory + "/file";
    REQUIRE(files::write_private(path, "old").has_value());
  }
  ~ExistingFile() { fs::remove_all(directory); }

  std::string directory = fs::temp_directory_path() / "skiff-atomic-XXXXXX";
  std::string path;
};

}  // namespace

TEST_CASE_METHOD(ExistingFile, "AtomicFile replaces the content and mode only on commit") {
  files::AtomicFile file(path);
  const mode_t mask = ::umask(0077);
  const auto opened = file.open(0644);
  ::umask(mask);
  REQUIRE(opened.has_value());
  REQUIRE(file.write("ne").has_value());
  REQUIRE(file.write("w").has_value());
  REQUIRE(file.sync().has_value());
  CHECK(file.size() == 3);
  CHECK(*files::read(path) == "old");
  REQUIRE(file.commit().has_value());
  CHECK(*files::read(path) == "new");
  CHECK(fs::status(path).permissions() == fs::perms{0644});
  CHECK_FALSE(fs::exists(file.temporary_path()));
}

TEST_CASE_METHOD(ExistingFile, "AtomicFile removes its temporary file") {
  {
    files::AtomicFile file(path);
    REQUIRE(file.open().has_value());
    SECTION("without a commit") { CHECK(fs::exists(path + ".part")); }
    SECTION("after a failed commit") {
      fs::remove(path);
      fs::create_directory(path);
      CHECK_FALSE(file.commit().has_value());
    }
  }
  CHECK_FALSE(fs::exists(path + ".part"));
}

TEST_CASE_METHOD(ExistingFile, "AtomicFile does not follow a symlink at its temporary path") {
  files::AtomicFile file(directory + "/other");
  fs::create_symlink(path, file.temporary_path());
  REQUIRE(file.open().has_value());
  REQUIRE(file.write("new").has_value());
  REQUIRE(file.commit().has_value());
  CHECK(*files::read(path) == "old");
  CHECK(*files::read(directory + "/other") == "new");
}

TEST_CASE_METHOD(ExistingFile, "AtomicFile replaces a stale temporary file but not one in use") {
  REQUIRE(files::write_private(path + ".part", "stale").has_value());
  files::AtomicFile first(path);
  REQUIRE(first.open().has_value());
  REQUIRE(first.write("first").has_value());
  CHECK_FALSE(files::AtomicFile(path).open().has_value());
  REQUIRE(first.commit().has_value());
  CHECK(*files::read(path) == "first");
}

TEST_CASE_METHOD(ExistingFile, "concurrent writes of a whole file all succeed") {
  const auto write_repeatedly = [&] {
    for (int i = 0; i < 10; ++i) {
      if (!files::write_private(path, "new")) return false;
    }
    return true;
  };
  bool other_succeeded = false;
  std::thread other([&] { other_succeeded = write_repeatedly(); });
  CHECK(write_repeatedly());
  other.join();
  CHECK(other_succeeded);
  CHECK(*files::read(path) == "new");
}

}  // namespace atomic_file_test
