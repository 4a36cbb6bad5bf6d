#include "skiff/api/apply_checks.hpp"

#include "apply/managers.hpp"
#include "apply/shape.hpp"

namespace skiff::api {
namespace {

void find_atomic_fields(const Shape& shape, const Value& value, const std::string& path,
                        std::vector<std::string>& out) {
  if (!value.is_object() && !value.is_array()) return;
  if (shape.atomic || (value.is_array() && shape.kind == Kind::any)) return out.push_back(path);
  if (value.is_array() && shape.kind == Kind::list) {
    for (std::size_t i = 0; i < value.size(); ++i)
      find_atomic_fields(shape.item(), value[i], fmt::format("{}[{}]", path, i), out);
  }
  for (const Member& m : value.members()) {
    if (shape.is_struct_field(m.name))
      find_atomic_fields(shape.member(m.name), m.value, path + '.' + std::string(m.name), out);
  }
}

}  // namespace

Result<std::string> canonical_managed_fields(const Value& list) {
  if (list.is_null()) return std::string();
  SKIFF_TRY(Managers managers, read_managers(list, false));
  return write_managers(std::move(managers));
}

std::vector<std::string> atomic_fields(const Type& type, const Value& config) {
  std::vector<std::string> out;
  find_atomic_fields(Shape::of(type), config, "", out);
  return out;
}

}  // namespace skiff::api
