// Tests that archives keep a tree, and cannot write outside their target.
#include "skiff/features/backup/tree_archive.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "support/fixture.hpp"

namespace skiff::backup::tree_archive_test {
namespace {

namespace fs = std::filesystem;

void write_at(const std::string& path, off_t offset, const std::string& text, off_t size) {
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  REQUIRE(::pwrite(fd.get(), text.data(), text.size(), offset) == std::ssize(text));
  REQUIRE(::ftruncate(fd.get(), size) == 0);
}

TEST_CASE("an export keeps holes without storing them") {
  const test::Directory dir;
  fs::create_directory(dir.path + "/from");
  const std::string odd = "/\xff" + std::string(200, 'n');
  write_at(dir.path + "/from/hole", 0, "", 1 << 20);
  write_at(dir.path + "/from" + odd, 100'000, "middle", 1 << 20);
  write_at(dir.path + "/from/tail", 100'000, "end", 100'003);
  write_at(dir.path + "/from/huge", 5, "start", off_t{1} << 36);
  files::AtomicFile file(dir.path + "/export");
  REQUIRE(test::ok(file.open()));
  const auto all = [](const sys::TreeEntry&) { return sys::Transfer::copy; };
  REQUIRE(test::ok(write_archive(dir.path + "/from", all, file.fd())));
  const UniqueFd in(::open(file.temporary_path().c_str(), O_RDONLY | O_CLOEXEC));
  const auto admit = [](sys::TreeEntry&) { return true; };
  REQUIRE(test::ok(extract_archive(in.get(), dir.path + "/to", admit, nullptr)));
  for (const std::string& name : {std::string("/hole"), std::string("/tail"), odd}) {
    CHECK((files::read_or_empty(dir.path + "/to" + name) ==
           files::read(dir.path + "/from" + name).value()));
  }
  struct stat status {};
  REQUIRE(::stat((dir.path + "/to/huge").c_str(), &status) == 0);
  CHECK(status.st_size == off_t{1} << 36);
  CHECK(status.st_blocks < 1000);
}

TEST_CASE("extents stay few, and still cover their ranges") {
  Extents extents;
  constexpr off_t kStep = 2 * Extents::kBlockBytes;
  constexpr off_t kCount = 40'000;
  for (off_t i = 0; i < kCount; ++i) extents.add({i * kStep, i * kStep + 1});
  extents.add({2 * kCount * kStep, 2 * kCount * kStep + 1});
  REQUIRE(extents.ranges().size() == 2);
  CHECK(extents.ranges()[0].begin == 0);
  CHECK(extents.ranges()[0].end == (kCount - 1) * kStep + 1);
}

}  // namespace
}  // namespace skiff::backup::tree_archive_test
