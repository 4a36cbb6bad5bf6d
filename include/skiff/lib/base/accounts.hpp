// What each namespace holds of the resources that all share, and the rules for when one runs short
// (docs/decisions/0056-shared-limits.md). `Shares` applies them to leases.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace skiff {

// Amounts by namespace; "" stands for what belongs to none.
using Holdings = std::map<std::string, std::uint64_t, std::less<>>;

// What each namespace has to give up to free `amount`, or as much as is possible: the largest are
// cut to one level, and the others are not in the result. Nobody loses its part of `exempt`.
Holdings fair_losses(const Holdings& held, std::uint64_t amount, const Holdings& exempt = {});

// For what cannot be taken back: whether `ns` would lose nothing if `held`, which includes its
// request, were cut to `capacity`. Admitting only such requests lets n namespaces hold up to
// 1 + 1/2 + ... + 1/n times the capacity.
bool is_within_fair_share(const Holdings& held, std::string_view ns, std::uint64_t capacity);

// One resource in the accounts of this process, for as long as it exists. Thread-safe.
class AccountedResource {
 public:
  // `name` is a label value that ends with the unit. Resources with one name are added up.
  explicit AccountedResource(std::string name);
  AccountedResource(const AccountedResource&) = delete;
  AccountedResource& operator=(const AccountedResource&) = delete;
  ~AccountedResource();

  // Allocates only if `ns` held nothing.
  void set(std::string_view ns, std::uint64_t amount);
  void replace(Holdings held);

 private:
  friend std::string render_accounts();
  const std::string name_;
  Holdings held_;
};

// The gauge skiff_namespace_usage in the Prometheus text format, or "" if nothing is held.
std::string render_accounts();

}  // namespace skiff
