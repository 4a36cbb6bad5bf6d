#include "skiff/program/daemon/scrubber.hpp"

#include <catch2/catch_test_macros.hpp>

#include "support/fixture.hpp"

namespace skiff::daemon::scrubber_test {

TEST_CASE("the scrubber's warnings outlast the owner of a row, without asking it") {
  test::Loop loop;
  const test::Directory directory;
  NodeOptions node;
  node.data_dir = directory.path;
  Supervision supervision(loop.env, node.data_dir, "a");
  Scrubber scrubber(loop.env, node, Feature::Role::agent, supervision);
  const auto count_warnings = [&] {
    cmdutil::StatusWarnings warnings;
    scrubber.append_warnings(warnings);
    return warnings.size();
  };
  bool has_owner = false;  // as after a start that has failed
  bool is_damaged = false;
  scrubber.add({.name = "images", .check = {}, .is_damaged = [&] {
                  CHECK(has_owner);
                  return is_damaged;
                }});
  CHECK(count_warnings() == 0);
  has_owner = true;
  {
    test::Tasks tasks(loop);
    tasks.group.spawn("scrubber", scrubber.run());
    loop.run(1s);
    CHECK(count_warnings() == 0);
    is_damaged = true;  // as ordinary use finds damage, between two checks
    CHECK(count_warnings() == 1);
  }
  has_owner = false;
  CHECK(count_warnings() == 1);
}

}  // namespace skiff::daemon::scrubber_test
