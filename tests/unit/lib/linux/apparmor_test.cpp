#include "apparmor.hpp"

#include <fnmatch.h>

#include <algorithm>
#include <catch2/catch_test_macros.hpp>
#include <string>

#include "skiff/lib/base/text.hpp"

namespace apparmor_test {

using namespace skiff;

// Whether a rule such as "signal (send) peer=GLOB," of the default profile covers the access.
bool allows(std::string_view rule, std::string_view access, const char* peer) {
  return std::ranges::any_of(split(sys::default_apparmor_policy(), '\n'), [&](auto line) {
    const auto words = split_nonempty<std::string>(line, " (),");
    if (words.empty() || words.front() != rule || !contains(words, access)) return false;
    constexpr std::string_view kPeer = "peer=";
    return !words.back().starts_with(kPeer) ||
           ::fnmatch(words.back().substr(kPeer.size()).c_str(), peer, 0) == 0;
  });
}

TEST_CASE("AppArmor: the mode of a label tells whether it confines") {
  for (const char* label :
       {"unconfined\n", "skiff (unconfined)\n", "skiff//&unconfined (unconfined)\n"}) {
    CHECK(sys::is_unconfined_label(label));
  }
  for (const char* label : {"", "docker-default (enforce)\n", "unconfined-not (enforce)\n",
                            "skiff (complain)\n", "unconfined//&x (mixed)\n"}) {
    CHECK_FALSE(sys::is_unconfined_label(label));
  }
}

TEST_CASE("AppArmor: a profile is found anywhere in a stack") {
  for (const char* label : {"skiff-default (enforce)\n", "skiff-default//&unconfined (enforce)\n",
                            "skiff//&skiff-default (mixed)\n"}) {
    CHECK(sys::apparmor_label_has(label, "skiff-default"));
  }
  for (const char* label : {"unconfined\n", "skiff (unconfined)\n", "skiff-default2 (enforce)\n",
                            "my-skiff-default (enforce)\n"}) {
    CHECK_FALSE(sys::apparmor_label_has(label, "skiff-default"));
  }
}

TEST_CASE("AppArmor: containers act on each other under any stack, and not on the host") {
  for (const char* own : {"skiff-default", "skiff-default//&unconfined", "skiff//&skiff-default",
                          "skiff-default//&vscode", "skiff//&skiff-default//&unconfined"}) {
    CAPTURE(own);
    for (const char* access : {"send", "receive"}) CHECK(allows("signal", access, own));
    for (const char* access : {"trace", "read", "tracedby", "readby"}) {
      CHECK(allows("ptrace", access, own));
    }
  }
  for (const char* host : {"unconfined", "skiff", "skiff//&unconfined", "skiff-default2"}) {
    CAPTURE(host);
    CHECK(allows("signal", "receive", host));
    CHECK_FALSE(allows("signal", "send", host));
    CHECK_FALSE(allows("ptrace", "trace", host));
    CHECK_FALSE(allows("ptrace", "read", host));
  }
}

}  // namespace apparmor_test
