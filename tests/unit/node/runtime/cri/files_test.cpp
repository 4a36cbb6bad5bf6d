#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <thread>

#include "cri/codec.hpp"
#include "cri/files.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "spec/users.hpp"
#include "unit/node/runtime/image/fixture.hpp"

namespace files_test {

using namespace skiff;
using namespace skiff::runtime;
namespace fs = std::filesystem;

namespace {

struct Directory {
  Directory() {
    char name[] = "/tmp/skiff-unit-XXXXXX";
    path = ::mkdtemp(name);
  }
  ~Directory() {
    std::error_code ignored;
    fs::remove_all(path, ignored);
  }
  void put(const std::string& name, const std::string& text) {
    fs::create_directories(fs::path(path + "/" + name).parent_path());
    std::ofstream(path + "/" + name) << text;
  }
  std::string get(const std::string& name) {
    std::ifstream in(path + "/" + name);
    std::stringstream text;
    text << in.rdbuf();
    return text.str();
  }
  std::string path;
};

}  // namespace

TEST_CASE("configurations round-trip through files") {
  SandboxConfig s;
  s.name = "web-0";
  s.uid = "u";
  s.attempt = 3;
  s.labels = {{"app", "web"}};
  s.dns = DnsConfig{{"10.0.0.10"}, {"svc.local"}, {}};
  s.qos_class = "burstable";
  s.resources.memory_limit_bytes = -1;
  s.host_network = true;
  s.sysctls = {{"net.core.somaxconn", "1"}};
  auto s2 = api::decode_record<SandboxConfig>(api::encode_record(s)).value();
  CHECK(api::encode_record(s2) == api::encode_record(s));
  CHECK(s2.dns->searches == s.dns->searches);
  CHECK(s2.host_network);
  CHECK(s2.shm_size_bytes == 64 << 20);

  ContainerConfig c;
  c.name = "main";
  c.rootfs.lower_dirs = {"/l1", "/l2"};
  c.env = {{"A", "1"}, {"A", "2"}};
  c.mounts = {{"/c", "/h", "sub", true, true, true, Propagation::bidirectional}};
  c.devices = {{"/dev/kvm", "/dev/kvm", "rw"}};
  c.security.run_as_user = 0;
  c.security.seccomp = {SeccompType::localhost, "p.json"};
  c.security.masked_paths = std::vector<std::string>{};
  c.security.supplemental_groups = {1, 2};
  c.image_config.entrypoint = {"/e"};
  c.image_config.stop_signal = "SIGQUIT";
  c.tty = true;
  auto c2 = api::decode_record<ContainerConfig>(api::encode_record(c)).value();
  CHECK(api::encode_record(c2) == api::encode_record(c));
  CHECK(c2.security.run_as_user == 0);
  CHECK(!c2.security.run_as_group);
  CHECK(c2.security.masked_paths == std::vector<std::string>{});
  CHECK(!c2.security.readonly_paths);
  CHECK(c2.env == c.env);
  CHECK(c2.mounts[0].propagation == Propagation::bidirectional);
  CHECK(c2.log_max_bytes == c.log_max_bytes);
  // Records from another version, and absent records.
  CHECK(api::decode_record<SandboxConfig>(api::Value())->qos_class == "besteffort");
  CHECK(api::parse_record<ContainerConfig>(R"({"name": "x", "future": {"y": [1]}})")->name == "x");
}

TEST_CASE("a container's record survives fields that cannot be read") {
  const runtime::Scratch state;
  const std::string directory = state.path.string();
  REQUIRE(files::write_private(directory + "/sandboxes/s/containers/c/container.json",
                               R"({"user":"x","config":{"attempt":-1,"imageID":"i",)"
                               R"("security":{"seccompType":9}}})")
              .has_value());
  CHECK(recorded_images(directory) == std::set<std::string>{"i"});
}

TEST_CASE("exit records") {
  auto r = parse_exit_record(
      "pid=12\nstarted_at=5\nfinished_at=9\nexit_code=137\nsignal=9\noom=1\n"
      "message=two\nlines=here\n");
  CHECK(r.pid == 12);
  CHECK(r.started_at == 5);
  CHECK(r.finished_at == 9);
  CHECK(r.exit_code == 137);
  CHECK(r.signal == 9);
  CHECK(r.oom);
  CHECK(r.message == "two\nlines=here");
  CHECK(parse_exit_record("").exit_code == 0);
  CHECK(parse_exit_record("exit_code=x\n=\nnothing\n").exit_code == 0);
}

TEST_CASE("files of an image are looked up from the top layer down") {
  Directory d;
  d.put("low/etc/passwd", "low");
  d.put("low/etc/only", "only low");
  d.put("mid/etc/passwd", "mid");
  fs::create_directories(d.path + "/top/etc");
  std::vector<std::string> layers = {d.path + "/low", d.path + "/mid", d.path + "/top"};
  CHECK(read_image_file(layers, "/etc/passwd") == "mid");
  CHECK(read_image_file(layers, "/etc/only") == "only low");
  CHECK(read_image_file(layers, "/etc/none").empty());
  // A link cannot escape the image.
  d.put("secret", "host");
  fs::create_symlink("../../secret", d.path + "/top/etc/passwd");
  CHECK(read_image_file({d.path + "/top"}, "/etc/passwd").empty());
  fs::remove(d.path + "/top/etc/passwd");
  fs::create_directories(d.path + "/top/etc/passwd");
  CHECK(read_image_file(layers, "/etc/passwd").empty());
}

TEST_CASE("layers copied on top of each other") {
  Directory d;
  d.put("a/keep", "a");
  d.put("a/replaced", "a");
  d.put("a/dir/gone", "a");
  d.put("a/dir/stays", "a");
  d.put("a/was-dir/x", "a");
  d.put("b/replaced", "b");
  d.put("b/dir/new", "b");
  d.put("b/was-dir", "now a file");
  fs::create_symlink("keep", d.path + "/b/link");
  fs::permissions(d.path + "/b/replaced", fs::perms(0640));
  const bool root = ::geteuid() == 0;
  if (root) {
    REQUIRE(::mknod((d.path + "/b/dir/gone").c_str(), S_IFCHR, makedev(0, 0)) == 0);
    REQUIRE(::chown((d.path + "/b/replaced").c_str(), 12, 34) == 0);
  }
  std::string target = d.path + "/out";
  auto copied = copy_layers({d.path + "/a", d.path + "/b"}, target);
  REQUIRE(copied.has_value());
  CHECK(d.get("out/keep") == "a");
  CHECK(d.get("out/replaced") == "b");
  CHECK(d.get("out/dir/new") == "b");
  CHECK(d.get("out/dir/stays") == "a");
  CHECK(d.get("out/was-dir") == "now a file");
  CHECK(fs::read_symlink(target + "/link") == "keep");
  struct stat st;
  REQUIRE(::stat((target + "/replaced").c_str(), &st) == 0);
  CHECK((st.st_mode & 0777U) == 0640U);
  if (root) {
    CHECK(st.st_uid == 12);
    CHECK(!fs::exists(target + "/dir/gone"));
  }
  CHECK(copy_layers({d.path + "/missing"}, target).has_error());
}

TEST_CASE("missing volume directories are created, and subPaths cannot escape") {
  Directory d;
  fs::create_directories(d.path + "/vol/real");
  fs::create_symlink("real", d.path + "/vol/link");
  fs::create_symlink(d.path, d.path + "/vol/out");
  std::vector<std::string> canonical;
  std::vector<Mount> mounts = {{"/a/", d.path + "/made/here", "", false, false, {}},
                               {"relative", d.path + "/vol", "link", false, false, {}},
                               {"/c", d.path + "/vol", "x/y/", false, false, {}}};
  auto r = resolve_mounts(mounts, canonical);
  REQUIRE(r.has_value());
  CHECK((*r)[0].container_path == "/a");
  CHECK(fs::is_directory(d.path + "/made/here"));
  CHECK((*r)[1].container_path == "/relative");
  CHECK((*r)[1].host_path == d.path + "/vol/real");
  CHECK((*r)[2].host_path == d.path + "/vol/x/y");
  CHECK(canonical.size() == 2);
  for (const char* bad : {"out", "../vol/real", "out/secret", "/etc"}) {
    auto refused = resolve_mounts(
        {{"/c", d.path + "/vol", bad, false, false, false, Propagation::none}}, canonical);
    CHECK(refused.has_error());
  }
}

TEST_CASE("a directory of devices stands for those in it") {
  const auto paths = resolve_host_paths({}, {{"/dev", "/inside", "r"}}, false);
  REQUIRE(paths.has_value());
  const auto null = std::ranges::find(paths->devices, "/inside/null", &HostDevice::path);
  REQUIRE(null != paths->devices.end());
  CHECK((null->major == 1 && null->minor == 3 && null->access == "r"));
  CHECK(resolve_host_paths({}, {{"/proc/version", "", "r"}}, false).has_error());
}

TEST_CASE("a subPath through a relative link resolves while other files are renamed") {
  Directory d;
  d.put("volume/run/file", "");
  d.put("volume/var/file", "");
  d.put("a", "");
  fs::create_symlink("../run", d.path + "/volume/var/run");
  const std::jthread renamer([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      fs::rename(d.path + "/a", d.path + "/b");
      fs::rename(d.path + "/b", d.path + "/a");
    }
  });
  const std::vector<Mount> mounts = {{"/v", d.path + "/volume", "var/run/file"}};
  int failures = 0;
  for (int i = 0; i < 20'000; ++i) {
    std::vector<std::string> canonical;
    if (!resolve_mounts(mounts, canonical)) ++failures;
  }
  CHECK(failures == 0);
}

}  // namespace files_test
