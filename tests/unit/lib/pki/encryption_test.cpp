#include "skiff/lib/pki/encryption.hpp"

#include <catch2/catch_test_macros.hpp>

#include <set>

#include "ok.hpp"

namespace encryption_test {

using namespace skiff;
using namespace skiff::pki;

namespace {

EncryptionKeys keys(std::uint64_t seed) {
  SeededRandom random(seed);
  return EncryptionKeys::generate(random);
}

}  // namespace

TEST_CASE("an encrypted value decrypts only under its own storage key") {
  SeededRandom random(1);
  const EncryptionKeys ring = keys(7);
  for (const std::string& value :
       {std::string(), std::string("x"), std::string(100'000, 'v'), std::string("\0\xff", 2)}) {
    const std::string encrypted = ring.encrypt(random, "/core/secrets/a/b", value);
    CHECK(encrypted.size() == value.size() + kEncryptionOverhead);
    CHECK(encrypted_with(encrypted) == ring.ids().front());
    const auto opened = ring.decrypt("/core/secrets/a/b", encrypted);
    REQUIRE(ok(opened));
    CHECK(*opened == value);
    for (const char* other : {"/core/secrets/a/c", "/core/secrets/a/", ""}) {
      const auto moved = ring.decrypt(other, encrypted);
      REQUIRE_FALSE(moved.has_value());
      CHECK(moved.error().code == Code::invalid);
    }
  }
}

TEST_CASE("ciphertexts hide the value and are unique") {
  SeededRandom random(2);
  const EncryptionKeys ring = keys(7);
  const std::string value = "the password is swordfish";
  std::set<std::string> seen;
  for (int i = 0; i < 100; ++i) {
    const std::string encrypted = ring.encrypt(random, "k", value);
    CHECK(encrypted.find("swordfish") == std::string::npos);
    CHECK(seen.insert(encrypted).second);
  }
}

TEST_CASE("every bit flip and truncation is detected") {
  SeededRandom random(3);
  const EncryptionKeys ring = keys(7);
  const std::string encrypted = ring.encrypt(random, "k", "value");
  for (std::size_t i = 0; i < encrypted.size() * 8; ++i) {
    std::string altered = encrypted;
    altered[i / 8] = static_cast<char>(altered[i / 8] ^ (1 << (i % 8)));
    CHECK_FALSE(ring.decrypt("k", altered).has_value());
  }
  for (std::size_t n = 0; n < encrypted.size(); ++n)
    CHECK_FALSE(ring.decrypt("k", encrypted.substr(0, n)).has_value());
  CHECK_FALSE(ring.decrypt("k", encrypted + "x").has_value());
}

TEST_CASE("a new key encrypts, older keys decrypt, and a missing key is named") {
  SeededRandom random(4);
  const EncryptionKeys old = keys(7);
  const std::string before = old.encrypt(random, "k", "value");
  const EncryptionKeys both = old.with_new_key(random);
  CHECK(both.size() == 2);
  CHECK(both.ids()[1] == old.ids()[0]);
  CHECK(ok(both.decrypt("k", before)));
  const std::string after = both.encrypt(random, "k", "value");
  CHECK(encrypted_with(after) == both.ids()[0]);
  const EncryptionKeys only_new = both.select(both.ids()[0]).value();
  CHECK(only_new.ids() == std::vector<std::string>{both.ids()[0]});
  CHECK(ok(only_new.decrypt("k", after)));
  const auto lost = only_new.decrypt("k", before);
  REQUIRE_FALSE(lost.has_value());
  CHECK(lost.error().code == Code::not_found);
  CHECK(lost.error().message.find(old.ids()[0]) != std::string::npos);
}

TEST_CASE("keys are prepended without duplicates") {
  const EncryptionKeys a = keys(1);
  const EncryptionKeys b = keys(2);
  const std::string ia = a.ids()[0];
  const std::string ib = b.ids()[0];
  CHECK(a.with(b).ids() == std::vector<std::string>{ib, ia});
  CHECK(a.with(b).with(a).ids() == std::vector<std::string>{ia, ib});
}

TEST_CASE("key file parsing") {
  const std::string a = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
  const std::string b = "/wECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
  const auto ring = EncryptionKeys::parse("# since May\n\n  " + a + " \r\n" + b + "\n" + a);
  REQUIRE(ok(ring));
  CHECK(ring->size() == 2);
  CHECK(ring->to_text() == a + "\n" + b + "\n");
  const auto again = EncryptionKeys::parse(ring->to_text());
  REQUIRE(ok(again));
  CHECK(again->ids() == ring->ids());

  struct Row {
    std::string text;
    const char* message;
  };
  const Row rows[] = {
      {"", "no key found"},
      {"# nothing\n", "no key found"},
      {a + "\nhunter2\n", "line 2 is not a valid key: expected 32 bytes in base64"},
      {"AAECAwQFBgcICQoLDA0ODw==\n", "line 1 is not a valid key"},
  };
  for (const Row& row : rows) {
    const auto refused = EncryptionKeys::parse(row.text);
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().message.starts_with(row.message));
    CHECK(refused.error().message.find("hunter2") == std::string::npos);
  }
}

}  // namespace encryption_test
