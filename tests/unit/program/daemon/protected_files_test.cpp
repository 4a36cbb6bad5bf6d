#include "skiff/program/daemon/protected_files.hpp"

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/encryption.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/daemon/kept_files.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "support/fixture.hpp"

namespace skiff::daemon::protected_files_test {

struct Node {
  Node() {
    const auto ca = new_ca();
    REQUIRE(pki::save_key_pair(path("pki"), "ca", ca.key_pair()));
    REQUIRE(pki::save_key_pair(path("pki"), "admin", issue(ca)));
    write("pki/ca-trust.crt", new_ca().certificate().to_pem());
    write("pki/encryption.keys", pki::EncryptionKeys::generate(*loop.env.random).to_text());
    write("server.json", R"({"id":"12"})");
    write("servers", "https://10.0.0.1:6443\n");
    write("raft/log", "");
    start();
    scrub();
  }

  std::string new_key() { return pki::PrivateKey::generate(*loop.env.random).to_pem(); }
  pki::CertificateAuthority new_ca() {
    return pki::CertificateAuthority::create(*loop.env.clock, *loop.env.random, "ca");
  }
  pki::KeyPair issue(const pki::CertificateAuthority& ca) {
    return *ca.issue(*loop.env.clock, *loop.env.random,
                     {.subject = {"user", {}}, .valid_from_epoch = true});
  }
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
    files->adopt_after_start();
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

TEST_CASE("protected files: no changed bit or truncation yields another key or record") {
  Node node;
  // What the file means to its reader. Comments, padding and the checksum's name mean nothing.
  const auto meaning = [](std::string_view name, const std::string& text) -> std::string {
    if (name.ends_with(".crt")) return pki::Certificate::from_pem(text).value().der();
    if (name.ends_with(".key")) return pki::PrivateKey::from_pem(text).value().public_key().id();
    return std::string(api::parse_json(text).value()["id"].as_string());
  };
  for (const char* name : {"pki/ca.key", "pki/ca.crt", "pki/admin.crt", "server.json"}) {
    const std::string intact = node.read(name), expected = meaning(name, intact);
    for (std::size_t i = 0; i < intact.size(); ++i) {
      std::string flipped = intact;
      flipped[i] = static_cast<char>(flipped[i] ^ (1 << (i % 8)));
      for (const std::string& text : {flipped, intact.substr(0, i)}) {
        CAPTURE(name, text);
        std::ofstream(node.path(name)) << text;
        REQUIRE(meaning(name, *read_protected(node.path(name))) == expected);
      }
    }
    node.write(name, intact);
  }
}

TEST_CASE("protected files: a copy follows a change only after a start") {
  Node node;
  const auto other = node.new_ca();
  const std::string trust = node.read("pki/ca-trust.crt");
  std::string commented;
  for (const std::string_view line : split_nonempty(trust, "\n"))
    commented += fmt::format("# {}\n", line);
  const std::map<std::string, std::string> edits{
      {"pki/ca.key", other.key_pair().key_pem},
      {"pki/admin.crt", node.issue(other).certificate_pem},
      {"pki/ca-trust.crt", commented},
      {"pki/ca.crt", "# a comment\n" + node.read("pki/ca.crt")},
      {"server.json", R"({"id":"13"})"},
      {"servers", "https://10.0.0.3:6443\n"}};
  const auto copies = [&] {
    std::vector<std::string> out;
    for (const auto& [name, text] : edits)
      out.push_back(
          node.read(name.starts_with("pki/") ? "pki/.copies" + name.substr(3) : "copies/" + name));
    return out;
  };
  const std::vector<std::string> before = copies();
  for (const auto& [name, text] : edits) {
    node.write(name, text);
    std::filesystem::last_write_time(node.path(name), std::chrono::file_clock::now() - 1h);
  }
  node.scrub();
  node.files.emplace(node.loop.env, node.directory.path, false);
  node.files->repair_at_start();
  for (const auto& [name, text] : edits) CHECK(node.read(name) == text);
  CHECK(copies() == before);
  CHECK(node.files->explain(invalid("failed"))
            .error()
            .message.find(node.path("pki/.damaged/pki-ca.key.replaced.1")) != std::string::npos);
  node.files->adopt_after_start();
  CHECK(node.read("pki/.copies/ca.key").ends_with(other.key_pair().key_pem));
  CHECK(node.read("pki/.damaged/pki-ca-trust.crt.replaced.1") == trust);
}

TEST_CASE("protected files: settings that their reader cannot parse are restored") {
  Node node;
  node.write("pod-range", "node 10.42.0.0/24\n");
  node.start();
  const std::string record = node.read("server.json");
  node.write("pod-range", "node 10.4r.0.0/24\n");
  node.write("servers", "httqs://10.0.0.1:6443\n");
  node.write("server.json", std::string(record).insert(record.find("12"), "3"));
  node.start();
  CHECK(node.read("pod-range") == "node 10.42.0.0/24\n");
  CHECK(node.read("servers") == "https://10.0.0.1:6443\n");
  CHECK(node.read("server.json") == record);
  const std::string servers = "# the office\nhttps://10.0.0.1:6443\n";
  node.write("servers", servers);
  node.write("pod-range", "node 10.42.1.0/24\n");
  node.start();
  CHECK(node.read("servers") == servers);
  CHECK(node.read("pod-range") == "node 10.42.1.0/24\n");
}

TEST_CASE("protected files: a link to other root keys does not end the copy") {
  Node node;
  const std::string keys = node.read("pki/encryption.keys");
  node.remove("pki/encryption.keys");
  node.write("elsewhere", pki::EncryptionKeys::generate(*node.loop.env.random).to_text());
  std::filesystem::create_symlink(node.path("elsewhere"), node.path("pki/encryption.keys"));
  node.scrub();
  node.start();
  CHECK(node.read("pki/.copies/encryption.keys").ends_with(keys));
  node.write("elsewhere", keys);
  node.start();
  CHECK_FALSE(node.has("pki/.copies/encryption.keys"));
}

TEST_CASE("protected files: kept versions are bounded, and garbage displaces no good one") {
  const test::Directory directory;
  const std::string good = *keep_text(directory.path, "pki/ca.key", "good", Kept::replaced);
  for (int i = 0; i < 24; ++i)
    REQUIRE(keep_text(directory.path, "pki/ca.key", fmt::to_string(i / 2), Kept::damaged));
  std::vector<std::string> kept;
  for (const auto& entry :
       std::filesystem::directory_iterator(std::filesystem::path(good).parent_path()))
    kept.push_back(files::read_or_empty(entry.path()));
  std::ranges::sort(kept);
  CHECK(kept == std::vector<std::string>{"0", "1", "10", "11", "6", "7", "8", "9", "good"});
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
  SECTION("stopped") {}
  node.start();
  CHECK(node.read("servers") == "https://10.0.0.3:6443\n");
  for (const char* name :
       {"pki/ca-trust.crt", "pki/.copies/ca-trust.crt", "pki/admin.crt", "server.json"})
    CHECK_FALSE(node.has(name));
  node.write("pki/ca.key", "");
  node.start();
  CHECK(node.read("pki/ca.key") == key);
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
  node.write("kubeconfig", "clusters: [\x9d\xe1\x41\xc7\xb2\n");
  node.scrub();
  CHECK(node.read("kubeconfig") == "clusters: [] # Köln\n");
}

TEST_CASE("protected files: no root key is left once the user supplies them") {
  Node node;
  node.remove("pki/encryption.keys");
  node.files.emplace(node.loop.env, node.directory.path, true);
  node.files->repair_at_start();
  CHECK(node.has("pki/.copies/encryption.keys"));  // the user's may be the wrong ones
  node.files->adopt_after_start();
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
    CHECK_FALSE(files::matches_checksum(std::string(sealed).erase(i, 1)));
  }
}

}  // namespace skiff::daemon::protected_files_test
