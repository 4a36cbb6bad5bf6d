// Tests encrypted snapshots, their names, and their selection for upload to S3.
#include "encrypted_snapshot.hpp"

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "s3_upload.hpp"
#include "skiff/storage/store/store.hpp"
#include "snapshot_names.hpp"
#include "support/fixture.hpp"

namespace skiff::backup::encrypted_snapshot_test {
namespace {

namespace fs = std::filesystem;

std::string read(const std::string& path) {
  std::stringstream out;
  out << std::ifstream(path, std::ios::binary).rdbuf();
  return out.str();
}
void write(const std::string& path, const std::string& text) {
  std::ofstream(path, std::ios::binary | std::ios::trunc) << text;
}

Task<Result<store::SnapshotInfo>> save(Env env, std::string path, std::string cluster) {
  store::StoreOptions options;
  SKIFF_CO_TRY(const auto store,
               co_await store::Store::open(env, store::make_memory_log(), options));
  store::Op op;
  op.key = "/core/secrets/default/one";
  op.value = "{\"v\":1}";
  std::vector<store::Op> ops;
  ops.push_back(std::move(op));
  co_await store->commit(std::move(ops));
  store::SnapshotOptions how;
  how.cluster = cluster;
  auto saved = co_await store::save_snapshot(env, *store, std::move(path), how);
  (co_await store->close()).value();
  co_return saved;
}

struct Fixture {
  Fixture() {
    const auto cluster =
        membership::ClusterPki::load_or_create(loop.clock, random, dir.path + "/pki").value();
    keys.cluster = cluster.contents;
    write(dir.path + "/pki/ca.key", "damaged since");
    write(dir.path + "/pki/encryption.keys", "those of the disk");
    write(dir.path + "/pki/half.new", "cut");
    info = test::finish(loop, save(loop.env, dir.path + "/plain", cluster.permanent_id)).value();
    keys.directory = dir.path + "/pki";
    keys.encryption = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    keys.settings = api::Value::object({{"service-cidr", "10.99.0.0/16"}});
  }
  test::Directory dir;
  test::Loop loop;
  SystemRandom random;
  store::SnapshotInfo info;
  ClusterKeys keys;
};

TEST_CASE("an encrypted snapshot contains the state and the keys") {
  Fixture b;
  const std::string encrypted = b.dir.path + "/sealed";
  REQUIRE(test::ok(encrypt_snapshot(b.random, "passphrase", b.keys, b.info.path, encrypted)));
  CHECK(is_encrypted(encrypted));
  CHECK_FALSE(is_encrypted(b.info.path));
  CHECK((fs::status(encrypted).permissions() & fs::perms(077)) == fs::perms::none);
  const std::string out = b.dir.path + "/out";
  fs::create_directory(out);
  const auto opened = decrypt_snapshot(encrypted, {"passphrase"}, out);
  REQUIRE(test::ok(opened));
  CHECK(opened->info.revision == b.info.revision);
  CHECK(opened->info.keys == 1);
  CHECK(opened->info.cluster + "\n" == b.keys.cluster["cluster-id"]);
  CHECK(opened->settings["service-cidr"].as_string() == "10.99.0.0/16");
  CHECK(read(out + "/state.snapshot") == read(b.info.path));
  CHECK(read(out + "/pki/ca.key") == b.keys.cluster["ca.key"]);
  CHECK(read(out + "/pki/encryption.keys") == b.keys.encryption);
  CHECK_FALSE(fs::exists(out + "/pki/half.new"));
}

TEST_CASE("an incomplete encrypted snapshot is rejected with a reason") {
  Fixture b;
  const std::string encrypted = b.dir.path + "/sealed";
  REQUIRE(test::ok(encrypt_snapshot(b.random, "passphrase", b.keys, b.info.path, encrypted)));
  const std::string whole = read(encrypted);
  const auto problem = [&](const std::string& passphrase) {
    const auto checked = check_encrypted(encrypted, {passphrase});
    return checked ? "" : checked.error().message;
  };
  CHECK(problem("passphrase").empty());
  CHECK(problem("password").find("passphrase") != std::string::npos);
  write(encrypted, whole.substr(0, whole.size() - 1));
  CHECK(problem("passphrase").find("truncated") != std::string::npos);
  std::string other = whole;
  other[other.size() / 2] ^= 1;
  write(encrypted, other);
  CHECK_FALSE(problem("passphrase").empty());
  // Without the cluster's keys there is no backup, and nothing is left.
  b.keys.cluster.erase("ca.key");
  fs::remove(encrypted);
  CHECK_FALSE(encrypt_snapshot(b.random, "passphrase", b.keys, b.info.path, encrypted).has_value());
  CHECK_FALSE(fs::exists(encrypted));
  CHECK_FALSE(fs::exists(encrypted + ".part"));
}

TEST_CASE("snapshot names contain the time, revision and server") {
  for (const char* name : {"skiff-20261124T101500Z-r1234.snapshot",
                           "skiff-20261124T101500Z-r1-my.node-3f2a9c1d.snapshot.age"}) {
    INFO(name);
    const auto parsed = SnapshotName::parse(name);
    REQUIRE(parsed.has_value());
    CHECK(parsed->to_string() == name);
    CHECK(format_time(parsed->time) == "2026-11-24T10:15:00Z");
  }
  for (const char* name :
       {"", "skiff-.snapshot", "skiff-2026-r1.snapshot", "skiff-20261124T101500Z-r.snapshot",
        "skiff-20261124T101500Z-r1x.snapshot", "skiff-20261124T101500Z-r1.snapshot.age",
        "skiff-20261124T101500Z-r1-a.snapshot", "skiff-2026112xT101500Z-r1.snapshot",
        "other-20261124T101500Z-r1.snapshot"}) {
    INFO(name);
    CHECK_FALSE(SnapshotName::parse(name).has_value());
  }
}

TEST_CASE("missing snapshots are uploaded and old ones are pruned") {
  const auto name = [](int hour, const std::string& owner) {
    SnapshotName n{*parse_time("2026-11-24T10:00:00Z") + std::chrono::hours(hour), 7, owner};
    return n.to_string();
  };
  const std::vector<std::string> here{name(1, "a-1"), name(2, "a-1"), name(3, "a-1"), name(3, "")};
  const std::vector<std::string> there{name(0, "a-1"), name(1, "a-1"), name(0, "b-1"),
                                       name(0, "by-hand-1"), "notes.txt"};
  const auto all = [](const std::string&) { return true; };
  const UploadPlan plan = plan_uploads(here, there, "a-1", 2, all);
  CHECK(plan.send == std::vector{name(2, "a-1"), name(3, "a-1")});
  CHECK(plan.remove == std::vector{name(0, "a-1"), name(1, "a-1")});
  const UploadPlan more = plan_uploads(here, there, "a-1", 10, all);
  CHECK(more.send.size() == 2);
  CHECK(more.remove.empty());
  CHECK(plan_uploads(here, here, "a-1", 3, all).send.empty());
  const auto outer = [&](const std::string& n) {
    return n == name(0, "a-1") || n == name(3, "a-1");
  };
  const UploadPlan with_damage = plan_uploads(here, there, "a-1", 2, outer);
  CHECK(with_damage.send == std::vector{name(3, "a-1")});
  CHECK(with_damage.remove.empty());
}

}  // namespace
}  // namespace skiff::backup::encrypted_snapshot_test
