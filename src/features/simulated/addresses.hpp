// IP addresses of simulated pods: 240.0.0.0/4 is reserved and never routed (RFC 1112), so that no
// real pod, service or machine has one of them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace skiff::simulated {

class Addresses {
 public:
  // Returns a free address. There are 2^28, more than the pods that fit in memory.
  std::string take();
  // Marks an address as used or free. Addresses outside the range are ignored.
  void set(std::string_view address, bool used);

 private:
  std::vector<bool> used_;
  std::size_t next_ = 1;
};

}  // namespace skiff::simulated
