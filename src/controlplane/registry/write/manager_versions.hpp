// How field management sees an object in the versions that other managers have used.
#pragma once

#include "skiff/api/apply.hpp"
#include "write/plan.hpp"

namespace skiff::registry {

// It may be used on a worker thread. The arguments must outlive it.
class ManagerVersions final : public api::KindVersions {
 public:
  ManagerVersions(const Target& target, Plan& plan) : target_(target), plan_(plan) {}

  const api::Type* type(std::string_view api_version) const override;
  Result<Value> convert(const Value& doc, std::string_view api_version) const override;
  bool converts_by_crd() const override;

 private:
  const api::Resource* find(std::string_view api_version) const;

  const Target& target_;
  Plan& plan_;
};

}  // namespace skiff::registry
