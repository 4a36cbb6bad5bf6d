#include "skiff/program/daemon/protected_files.hpp"

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/encryption.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "support/fixture.hpp"

namespace skiff::daemon::protected_files_test {

struct Node {
  Node() {
    for (const char* name :
         {"pki/ca.crt", "pki/ca.key", "pki/ca-trust.crt", "pki/admin.crt", "pki/admin.key"}) {
      write(name, new_key());
    }
    write("pki/encryption.keys", pki::EncryptionKeys::generate(*loop.env.random).to_text());
    write("server.json", R"({"id":"12"})");
    write("servers", "https://10.0.0.1:6443\n");
    write("raft/log", "");
    start();
    scrub();
  }

  std::string new_key() { return pki::PrivateKey::generate(*loop.env.random).to_pem(); }
  std::string path(const std::string& name) const {
    return std::string(directory.path) + "/" + name;
  }
  std::string read(const std::string& name) const { return files::read_or_empty(path(name)); }
  bool has(const std::string& name) const { return std::filesystem::exists(path(name)); }
  void remove(const std::string& name) const { std::filesystem::remove_all(path(name)); }
  void write(const std::string& name, const std::string& text) const {
    REQUIRE(files::write_private(path(name), text));
  }
  void start(bool own_root_keys = false) {
    files.emplace(loop.env, directory.path, own_root_keys);
    files->repair_at_start();
    files->copy_irreplaceable();
  }
  void scrub() {
    const ScrubbedFile row = files->row();
    bool done = false;
    const auto check_and_repair = [&]() -> Task<void> {
      done = (co_await row.check(CheckScope::all)).has_value();
      if (row.is_damaged()) done = (co_await row.repair()).has_value();
    };
    test::Tasks tasks(loop);
    tasks.group.spawn("scrub", check_and_repair());
    loop.run(10s);
    REQUIRE(done);
  }

  test::Loop loop;
  test::Directory directory;
  std::optional<ProtectedFiles> files;
};

TEST_CASE("protected files: each changed bit and each truncation is noticed") {
  Node node;
  for (const char* name : {"pki/ca.key", "pki/encryption.keys", "server.json", "servers"}) {
    const std::string intact = node.read(name);
    for (std::size_t i = 0; i < intact.size(); ++i) {
      std::string flipped = intact;
      flipped[i] = static_cast<char>(flipped[i] ^ (1 << (i % 8)));
      // A file without its last line break is complete.
      for (const std::string& text : {flipped, intact.substr(0, std::min(i, intact.size() - 2))}) {
        CAPTURE(name, text);
        std::ofstream(node.path(name)) << text;
        // Only the time tells another digit from an edit.
        if (!std::string_view(name).starts_with("pki/") && is_digit(intact[i]) &&
            is_digit(flipped[i]))
          std::filesystem::last_write_time(node.path(name), std::chrono::file_clock::now() - 1h);
        REQUIRE(*read_protected(node.path(name)) == intact);
      }
    }
  }
}

TEST_CASE("protected files: overwritten bytes are noticed, also if they are text") {
  Node node;
  for (const char* name : {"pki/ca.key", "pki/encryption.keys", "servers"}) {
    const std::string intact = node.read(name);
    for (const char fill : {'A', '#', '\xa5', '\xff'}) {
      for (const std::size_t count : {16U, 60U}) {
        if (count >= intact.size() - 1) continue;
        const std::size_t start = intact.starts_with("-----") ? 40 : intact.size() - 1 - count;
        const std::string text = std::string(intact).replace(start, count, count, fill);
        CAPTURE(name, text);
        std::ofstream(node.path(name)) << text;
        // A disk does not update the time.
        std::filesystem::last_write_time(node.path(name), std::chrono::file_clock::now() - 1h);
        CHECK(*read_protected(node.path(name)) == intact);
      }
    }
  }
}

TEST_CASE("protected files: a start repairs from the copy, and keeps and reports the damage") {
  Node node;
  const std::string key = node.read("pki/ca.key"), id = node.read("server.json");
  node.write("pki/ca.key", "garbage");
  node.remove("server.json");
  node.start();
  CHECK(node.read("pki/ca.key") == key);
  CHECK(node.read("server.json") == id);
  CHECK(node.read("pki/.damaged/pki-ca.key.1") == "garbage");
  CHECK_FALSE(node.has("damaged/files"));
  CHECK(api::read_record<std::vector<RepairReport>>(node.path("damaged/repairs.json"))->size() ==
        2);
}

TEST_CASE("protected files: a running node repairs from memory") {
  Node node;
  const std::string key = node.read("pki/ca.key");
  node.remove("pki");
  node.scrub();
  CHECK(node.read("pki/ca.key") == key);
}

TEST_CASE("protected files: deliberate changes stay") {
  Node node;
  const std::string key = node.new_key();
  node.write("pki/ca.key", key);
  REQUIRE(write_protected(node.path("servers"), "https://10.0.0.3:6443\n"));  // one bit
  for (const char* name :
       {"pki/ca-trust.crt", "pki/admin.crt", "pki/admin.key", "raft", "server.json"})
    node.remove(name);
  SECTION("running") { node.scrub(); }
  SECTION("stopped") { node.start(); }
  CHECK(node.read("servers") == "https://10.0.0.3:6443\n");
  for (const char* name :
       {"pki/ca-trust.crt", "pki/.copies/ca-trust.crt", "pki/admin.crt", "server.json", "damaged"})
    CHECK_FALSE(node.has(name));
  node.write("pki/ca.key", "");
  node.start();
  CHECK(node.read("pki/ca.key") == key);
}

TEST_CASE("protected files: small edits stay") {
  Node node;
  std::string first = node.new_key();
  node.write("pki/ca-trust.crt", first + node.new_key());
  node.scrub();
  first.pop_back();
  node.write("pki/ca-trust.crt", first);
  std::string servers;
  SECTION("two bits") { servers = "https://10.0.0.2:6443\n"; }
  SECTION("one bit") { servers = "https://10.0.0.3:6443\n"; }
  node.write("servers", servers);
  node.start();
  CHECK(node.read("pki/ca-trust.crt") == first);
  CHECK(node.read("servers") == servers);
}

TEST_CASE("protected files: a running agent's identity can be reset") {
  Node node;
  for (const char* name : {"raft", "server.json", "pki"}) node.remove(name);
  node.write("pki/node.crt", node.new_key());
  node.write("kubeconfig", "clusters: []\n");
  node.scrub();
  node.remove("pki");
  node.scrub();
  CHECK_FALSE(node.has("pki"));
}

TEST_CASE("protected files: a garbled kubeconfig is not taken for an edit") {
  Node node;
  node.write("kubeconfig", "clusters: [] # Zürich\n");
  node.scrub();
  node.write("kubeconfig", "clusters: [] # Köln\n");
  node.scrub();
  node.write("kubeconfig", "clusters: [] \x9d\xe1\x41\xc7\xb2\n");
  node.scrub();
  CHECK(node.read("kubeconfig") == "clusters: [] # Köln\n");
}

TEST_CASE("protected files: no root key is left once the user supplies them") {
  Node node;
  node.remove("pki/encryption.keys");
  node.files.emplace(node.loop.env, node.directory.path, true);
  node.files->repair_at_start();
  CHECK(node.has("pki/.copies/encryption.keys"));  // the user's may be the wrong ones
  node.files->copy_irreplaceable();
  CHECK_FALSE(node.has("pki/encryption.keys"));
  CHECK_FALSE(node.has("pki/.copies/encryption.keys"));
}

TEST_CASE("protected files: a JSON checksum covers each member, and is optional") {
  const std::string plain = R"({"restartCount":1})", sealed = files::with_checksum(plain);
  CHECK(files::matches_checksum(plain));
  CHECK(files::matches_checksum(sealed));
  CHECK((*api::parse_json(sealed))["restartCount"].as_int() == 1);
  for (std::size_t i = 0; i + 1 < plain.size(); ++i) {
    std::string flipped = sealed;
    flipped[i] = static_cast<char>(flipped[i] ^ 2);
    CHECK_FALSE(files::matches_checksum(flipped));
  }
}

}  // namespace skiff::daemon::protected_files_test
