// Atomic volumes and logs, on a real file system.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <filesystem>
#include <fstream>
#include <thread>

#include "pod/log_reader.hpp"
#include "server/node_api.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "support/loop.hpp"
#include "volumes/volumes.hpp"

namespace files_test {

using namespace skiff;
using namespace skiff::kubelet;
namespace fs = std::filesystem;

namespace {

struct Directory {
  Directory() {
    std::string name = (fs::temp_directory_path() / "skiff-kubelet-XXXXXX").string();
    REQUIRE(::mkdtemp(name.data()) != nullptr);
    path = name;
  }
  ~Directory() { fs::remove_all(path); }
  fs::path path;
};

std::string read(const fs::path& path) {
  std::ifstream in(path);
  return {std::istreambuf_iterator<char>(in), {}};
}

void write(const fs::path& path, const std::string& text, bool append = false) {
  std::ofstream(path, append ? std::ios::app : std::ios::trunc) << text;
}

struct Reader {
  skiff::test::Loop loop;
  skiff::test::Tasks tasks{loop};
  bool alive = false;
  bool ended = false;
  std::string text;

  void start(const fs::path& path, LogOptions options) {
    tasks.group.spawn("read", run(this, path, std::move(options)));
    loop.run();
  }
  std::string all(const fs::path& path, LogOptions options = {}) {
    text.clear();
    ended = false;
    start(path, std::move(options));
    CHECK(ended);
    return text;
  }
  static Task<bool> take(Reader* self, std::string piece) {
    self->text += piece;
    co_return true;
  }
  static Task<void> run(Reader* self, std::string path, LogOptions options) {
    std::function<bool()> running = [self] { return self->alive; };
    std::function<Task<bool>(std::string)> out = [self](std::string piece) {
      return take(self, std::move(piece));
    };
    const Result<void> done = co_await read_log(self->loop.env, std::move(path), std::move(options),
                                                std::move(running), std::move(out));
    CHECK(done.has_value());
    self->ended = true;
  }
};

constexpr const char* kLog =
    "2026-01-01T00:00:01.5Z stdout F one\n"
    "2026-01-01T00:00:02Z stderr F two\n"
    "2026-01-01T00:00:03Z stdout P thr\n"
    "2026-01-01T00:00:03Z stdout F ee\n"
    "2026-01-01T00:00:04Z stdout F \n";

}  // namespace

TEST_CASE("ConfigMap and Secret volumes are updated atomically") {
  const Directory d;
  const std::string root = d.path / "v";
  REQUIRE(write_atomically(root, VolumeFiles{{"a", {"1", 0644}}, {"dir/b", {"2", 0600}}}, -1,
                           WallTime())
              .has_value());
  CHECK(read(d.path / "v/a") == "1");
  CHECK(read(d.path / "v/dir/b") == "2");
  CHECK(fs::read_symlink(d.path / "v/a") == "..data/a");
  CHECK(fs::status(d.path / "v/dir/b").permissions() == fs::perms(0600));
  const fs::path first = fs::read_symlink(d.path / "v/..data");
  CHECK(first.string().starts_with("..1970_01_01_00_00_00."));

  // Unchanged content is not rewritten.
  REQUIRE(write_atomically(root, VolumeFiles{{"a", {"1", 0644}}, {"dir/b", {"2", 0600}}}, -1,
                           WallTime())
              .has_value());
  CHECK(fs::read_symlink(d.path / "v/..data") == first);

  // Another value of the same length, one file removed, one added.
  REQUIRE(write_atomically(root, VolumeFiles{{"a", {"9", 0644}}, {"c", {"", 0644}}}, -1, WallTime())
              .has_value());
  CHECK(fs::read_symlink(d.path / "v/..data") != first);
  CHECK_FALSE(fs::exists(d.path / "v" / first));
  CHECK(read(d.path / "v/a") == "9");
  CHECK(fs::exists(d.path / "v/c"));
  CHECK_FALSE(fs::exists(fs::symlink_status(d.path / "v/dir")));

  REQUIRE(write_atomically(root, VolumeFiles{}, -1, WallTime()).has_value());
  CHECK(fs::is_directory(d.path / "v/..data"));
  CHECK_FALSE(fs::exists(fs::symlink_status(d.path / "v/a")));
}

TEST_CASE("the space of a volume counts each of its directories once") {
  const Directory d;
  const VolumeFiles files{
      {"a/b/c/1", {}}, {"a/b/c/2", {}}, {"a/b.x/3", {}}, {"a/bc/d/4", {}}, {"5", {}}};
  REQUIRE(write_atomically(d.path / "v", files, -1, WallTime()).has_value());
  const std::uint64_t entries = sys::tree_usage(d.path / "v/..data").files;
  CHECK(tmpfs_bytes(files) == (entries + 2) * tmpfs_entry_bytes());
}

TEST_CASE("a path from the API is normalized before its length is checked") {
  const std::pair<const char*, const char*> rows[] = {
      {"", ""},           {"./", "."},           {"//a/./b/", "/a/b"},   {"/../a", "/a"},
      {"a/b/../..", "."}, {"a/../../b", "../b"}, {"../../a", "../../a"}, {"/a/..", "/"}};
  for (const auto& [path, normal] : rows) CHECK(checked_path(path, "it").value() == normal);
  CHECK(checked_path(std::string(10'000, '/') + "a", "it").value() == "/a");
  CHECK(checked_path(std::string(4096, 'a'), "it").error().message ==
        "it is longer than 4095 bytes");
}

TEST_CASE("reading a container's log") {
  const Directory d;
  const fs::path log = d.path / "0.log";
  write(log, kLog);
  Reader r;
  const auto with = [](auto change) {
    LogOptions options;
    change(options);
    return options;
  };
  CHECK(r.all(log) == "one\ntwo\nthree\n\n");
  CHECK(r.all(log, with([](auto& o) { o.timestamps = true; })) ==
        "2026-01-01T00:00:01.500000000Z one\n2026-01-01T00:00:02.000000000Z two\n"
        "2026-01-01T00:00:03.000000000Z three\n2026-01-01T00:00:04.000000000Z \n");
  CHECK(r.all(log, with([](auto& o) { o.tail_lines = 1; })) == "\n");
  CHECK(r.all(log, with([](auto& o) { o.tail_lines = 0; })).empty());
  CHECK(r.all(log, with([](auto& o) { o.tail_lines = 100; })) == "one\ntwo\nthree\n\n");
  CHECK(r.all(log, with([](auto& o) { o.limit_bytes = 6; })) == "one\ntw");
  CHECK(r.all(log, with([](auto& o) { o.since = parse_time("2026-01-01T00:00:02Z").value(); })) ==
        "two\nthree\n\n");
  CHECK(r.all(log, with([](auto& o) { o.since = parse_time("2027-01-01T00:00:02Z").value(); }))
            .empty());
  CHECK(r.all(d.path / "none.log").empty());

  write(d.path / "0.log.20260101-000000", "2026-01-01T00:00:00Z stdout F before\n");
  CHECK(r.all(log) == "before\none\ntwo\nthree\n\n");

  CHECK(log_tail(log, 2, 100) == "ee\n\n");
  CHECK(log_tail(log, 100, 5) == "ree\n\n");
  CHECK(log_tail(d.path / "none.log", 5, 5).empty());
}

TEST_CASE("following a log until its container exits") {
  const Directory d;
  const fs::path log = d.path / "0.log";
  Reader r;
  r.alive = true;
  LogOptions options;
  options.follow = true;
  SECTION("one that does not exist yet") {
    r.start(log, options);
    write(log, "2026-01-01T00:00:01Z stdout F one\n");
    r.loop.run(2s);
    CHECK(r.text == "one\n");
  }
  SECTION("one that grows and is rotated") {
    options.tail_lines = 1;
    write(log, "2026-01-01T00:00:01Z stdout F one\n");
    r.start(log, options);
    CHECK(r.text == "one\n");
    write(log, "2026-01-01T00:00:02Z stdout F tw", true);
    r.loop.run(2s);
    CHECK(r.text == "one\n");  // no partial lines
    write(log, "o\n", true);
    fs::rename(log, d.path / "0.log.20260101-000000");
    write(log, "2026-01-01T00:00:03Z stdout F three\n");
    r.loop.run(2s);
    CHECK(r.text == "one\ntwo\nthree\n");
  }
  CHECK_FALSE(r.ended);
  write(log, "2026-01-01T00:00:04Z stdout F last\n", true);
  r.alive = false;
  r.loop.run(2s);
  CHECK(r.text.ends_with("last\n"));
  CHECK(r.ended);
}

TEST_CASE("following a log can be cancelled") {
  const Directory d;
  Reader r;
  r.alive = true;
  LogOptions options;
  options.follow = true;
  r.start(d.path / "0.log", options);
  r.tasks.group.cancel();
  r.loop.run();
  CHECK(r.tasks.group.size() == 0);
}

TEST_CASE("log options are parsed") {
  const WallTime now = parse_time("2026-01-01T01:00:00Z").value();
  const auto ask = [&](const char* query) {
    return parse_log_options(http::Query::parse(query).value(), now);
  };
  auto options = ask("follow=true&timestamps=true&tailLines=5&limitBytes=9&sinceSeconds=60");
  REQUIRE(options.has_value());
  CHECK(options->follow);
  CHECK(options->timestamps);
  CHECK(options->tail_lines == 5);
  CHECK(options->limit_bytes == 9);
  CHECK(options->since == parse_time("2026-01-01T00:59:00Z").value());
  options = ask("sinceTime=2026-01-01T00:00:00Z");
  REQUIRE(options.has_value());
  CHECK(options->since == parse_time("2026-01-01T00:00:00Z").value());
  for (const char* wrong :
       {"tailLines=-1", "tailLines=x", "limitBytes=0", "sinceSeconds=0", "sinceTime=yesterday"}) {
    INFO(wrong);
    CHECK_FALSE(ask(wrong).has_value());
  }
}

std::atomic<bool> before_linux_5_8 = false;

// Replaces the C library's function, to hide the attribute that older kernels lack.
extern "C" int statx(int directory, const char* name, int flags, unsigned mask,
                     struct statx* out) noexcept {
  if (::syscall(SYS_statx, directory, name, flags, mask, out) != 0) return -1;
  if (before_linux_5_8) out->stx_attributes = out->stx_attributes_mask = 0;
  return 0;
}

namespace {

// Someone else's directory, to be mounted in a private mount namespace.
struct ForeignFiles {
  ForeignFiles() {
    if (::unshare(CLONE_NEWNS) != 0) SKIP("needs root");
    REQUIRE(::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0);
    std::ofstream(file) << "foreign";
    fs::create_symlink("missing", link);
    before_linux_5_8 = GENERATE(false, true);
  }
  ~ForeignFiles() { before_linux_5_8 = false; }

  bool bind(const fs::path& point) const {
    const fs::path source = fs::is_regular_file(point) ? file : file.parent_path();
    return ::mount(source.c_str(), point.c_str(), nullptr, MS_BIND, nullptr) == 0;
  }

  void check_kept() const {
    CHECK(fs::file_size(file) == 7);
    CHECK(fs::is_symlink(link));
    CHECK(std::distance(fs::directory_iterator(top.path), {}) == 2);
  }

  Directory top;
  fs::path file = fs::path(top.path) / "file";
  fs::path link = fs::path(top.path) / "link";
};

}  // namespace

TEST_CASE("an update of a volume does not enter a mount that appears meanwhile") {
  const ForeignFiles foreign;
  const Directory volume;
  const fs::path root = volume.path;
  const fs::path point = root / GENERATE("disk", "disk/file");
  if (before_linux_5_8 && point.filename() == "file") return;  // see known-issues.md
  fs::create_directory(root / "disk");
  std::ofstream(root / "disk/file") << "old";
  std::atomic<int> rounds = 0;
  std::jthread mounting([&](const std::stop_token& stop) {
    for (; !stop.stop_requested(); ++rounds) {
      if (!foreign.bind(point)) continue;
      std::this_thread::sleep_for(100us);
      ::umount2(point.c_str(), MNT_DETACH);
    }
  });
  while (rounds < 200)
    REQUIRE(write_atomically(root, {{"disk/file", {"1", 0644}}}, -1, WallTime()).has_value());
  mounting = {};
  foreign.check_kept();
  REQUIRE(write_atomically(root, {{"disk/file", {"12", 0644}}}, -1, WallTime()).has_value());
  CHECK(fs::file_size(root / "disk/file") == 2);
}

TEST_CASE("a mount is still recognized after a lazy unmount") {
  const ForeignFiles foreign;
  const Directory point;
  REQUIRE(foreign.bind(point.path));
  const UniqueFd opened(::open(point.path.c_str(), O_PATH | O_CLOEXEC));
  REQUIRE(::umount2(point.path.c_str(), MNT_DETACH) == 0);
  CHECK(sys::is_mount_root(opened.get(), ""));
  CHECK(!sys::is_mount_root(AT_FDCWD, point.path.c_str()));
}

TEST_CASE("a volume that a mount covers is not written") {
  const ForeignFiles foreign;
  const Directory volume;
  REQUIRE(foreign.bind(volume.path));
  CHECK(!write_atomically(volume.path, {{"a", {"1", 0644}}}, -1, WallTime()));
  ::umount2(volume.path.c_str(), MNT_DETACH);
  foreign.check_kept();
}

TEST_CASE("nested mount points are not prepared in a mount") {
  const ForeignFiles foreign;
  const Directory volume;
  const Directory image;
  const fs::path point = fs::path(volume.path) / "disk";
  fs::create_directory(point);
  runtime::ContainerConfig container;
  container.rootfs.lower_dirs = {image.path};
  container.mounts.resize(2);
  container.mounts[0].host_path = volume.path;
  container.mounts[0].container_path = "/v";
  container.mounts[1].host_path = image.path;
  container.mounts[1].container_path = "/v/disk/added";
  REQUIRE(foreign.bind(point));
  CHECK(prepare_nested_mounts({volume.path}, container).has_value());
  ::umount2(point.c_str(), MNT_DETACH);
  foreign.check_kept();
}

TEST_CASE("a removal does not enter a mount that appears meanwhile") {
  const ForeignFiles foreign;
  bool mounted = false;
  for (int round = 0; round < 100 && !mounted; ++round) {  // the removal may win the race
    const Directory tree;
    for (int i = 0; i < 500; ++i) fs::create_directory(fs::path(tree.path) / std::to_string(i));
    // They are all inspected first, and then removed in reverse order.
    const std::vector<fs::path> entries(fs::directory_iterator(tree.path), {});
    std::jthread mounting([&](const std::stop_token& stop) {
      while (fs::exists(entries.back()) && !stop.stop_requested())
        std::this_thread::sleep_for(10us);
      mounted = foreign.bind(entries.front());
    });
    const bool removed = sys::remove_tree(tree.path).has_value();
    mounting = {};
    ::umount2(entries.front().c_str(), MNT_DETACH);
    CHECK(removed == !mounted);
  }
  CHECK(mounted);
  foreign.check_kept();
}

}  // namespace files_test
