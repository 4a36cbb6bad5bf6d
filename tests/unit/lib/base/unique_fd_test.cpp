#include "skiff/lib/base/unique_fd.hpp"

#include <fcntl.h>

#include <catch2/catch_test_macros.hpp>

namespace unique_fd_test {

using skiff::UniqueFd;

TEST_CASE("UniqueFd closes only the descriptor that it still owns") {
  const auto is_open = [](int fd) { return ::fcntl(fd, F_GETFD) >= 0; };
  int ends[2];
  REQUIRE(::pipe(ends) == 0);
  UniqueFd owner(ends[0]);
  {
    UniqueFd first(ends[1]);
    UniqueFd second(std::move(first));
    owner = std::move(second);
    CHECK_FALSE(is_open(ends[0]));
  }
  CHECK(owner.get() == ends[1]);
  {
    const UniqueFd last(owner.release());
    CHECK_FALSE(owner);
    owner.reset();
    CHECK(is_open(ends[1]));
  }
  CHECK_FALSE(is_open(ends[1]));
}

}  // namespace unique_fd_test
