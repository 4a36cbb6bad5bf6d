// Damage that leaves every remaining row's checksum valid.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "unit/storage/store/sqlite/box.hpp"

namespace skiff::store::testing::sqlite_digest_test {
namespace {

using single_server::execute_sql;

// Writes /k0 to /k99, and then a second version of /k0.
void write_hundred_keys(Machine& machine) {
  REQUIRE(machine.start().has_value());
  for (int i = 0; i <= 100; ++i) {
    REQUIRE(machine.commit(put("/k" + std::to_string(i % 100), "v")).has_value());
  }
}

}  // namespace

TEST_CASE("a database that would lose a key is refused") {
  const std::string damage = GENERATE(
      "DELETE FROM records WHERE key='/k7'", "UPDATE records SET flags=flags|1 WHERE key='/k7'",
      "UPDATE records SET previous=9 WHERE key='/k0'", "UPDATE mark SET moved=moved+128");
  const bool crashed = GENERATE(false, true);
  CAPTURE(damage, crashed);
  Directory directory;
  Machine machine(directory.file());
  write_hundred_keys(machine);
  crashed ? machine.crash() : machine.stop();
  execute_sql(directory.file(), damage);
  CHECK(has(message_of(machine.start()), "is corrupt"));
}

TEST_CASE("a database without a digest is accepted and gets one") {
  Directory directory;
  Machine machine(directory.file());
  write_hundred_keys(machine);
  machine.stop();
  execute_sql(directory.file(), "DROP TRIGGER discard_digest; DROP TABLE digest");
  REQUIRE(machine.start().has_value());
  REQUIRE(machine.commit(put("/new", "v")).has_value());
  machine.stop();
  REQUIRE(machine.start().has_value());
  machine.stop();
  execute_sql(directory.file(), "DELETE FROM records WHERE key='/k7'");
  CHECK(has(message_of(machine.start()), "101 records instead of 102"));
}

}  // namespace skiff::store::testing::sqlite_digest_test
