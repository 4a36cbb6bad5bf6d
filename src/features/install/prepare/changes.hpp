// The changes that `skiff prepare` makes to a host. All functions block.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::install {

// Holds all that is needed to make the change, and to undo it.
struct Preparation {
  enum class Kind : std::uint8_t {
    package,    // `value` lists the packages that apt adds with it, separated by spaces
    directory,  // one that did not exist
    file,       // one that did not exist, with the content `value`
    id_range,   // `value` is appended to the file `name`; see subuid(5)
    profile,    // an AppArmor profile in the new file `name`, with the text `value`
    sysctl,     // `name` is as in sys::Sysctl
  };
  Kind kind = Kind::file;
  std::string name;
  std::string value{};
  std::string previous{};  // only of a sysctl

  void json_fields(api::JsonFields& f);
};

// A sentence in the imperative, without the period.
std::string describe(const Preparation& change);

// Fills in what is known only as root, just before the change is recorded and made.
Result<void> complete(Preparation& change);

Result<void> make_change(const Preparation& change);

// Succeeds also if the change was never made, or if somebody has changed the same thing since,
// which then stays. Appends a sentence to `report` for each thing that was undone or had to stay.
Result<void> undo_change(const Preparation& change, std::vector<std::string>& report);

// The first of `count` IDs above all ranges in the text of /etc/subuid or /etc/subgid.
Result<std::uint32_t> first_free_id(std::string_view ranges, std::uint32_t count);

}  // namespace skiff::install
