// Kernel parameters that skiff keeps set. Blocking.
#pragma once

#include <string>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::sys {

struct Sysctl {
  std::string name;  // below /proc/sys: "net/ipv4/ip_forward"
  std::string value;

  // False also if the parameter cannot be read.
  bool differs() const {
    const Result<std::string> text = files::read("/proc/sys/" + name);
    return text && trim(*text) != value;
  }
};

}  // namespace skiff::sys
