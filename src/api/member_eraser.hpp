// Erases many members of an object in one pass. Value::erase() for each would take quadratic time.
#pragma once

#include <set>

#include "skiff/api/value.hpp"

namespace skiff::api {

class MemberEraser {
 public:
  explicit MemberEraser(Value& object) : object_(object) {}
  ~MemberEraser() {
    if (names_.empty()) return;
    std::erase_if(object_.mutable_members(),
                  [&](const Member& m) { return names_.contains(m.name); });
  }
  MemberEraser(const MemberEraser&) = delete;
  MemberEraser& operator=(const MemberEraser&) = delete;

  // The member remains until this is destroyed.
  void erase_later(std::string_view name) {
    if (object_.find(name) != nullptr) names_.emplace(name);
  }

 private:
  Value& object_;
  std::set<Name, std::less<>> names_;
};

}  // namespace skiff::api
