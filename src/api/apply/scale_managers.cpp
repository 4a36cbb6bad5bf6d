#include "skiff/api/scale_managers.hpp"

#include "apply/managers.hpp"

namespace skiff::api {
namespace {

FieldSet set_of_path(const std::vector<std::string>& path) {
  FieldSet out;
  for (auto name = path.rbegin(); name != path.rend(); ++name) {
    FieldSet parent;
    const bool is_leaf = out.empty();
    parent.append(field_step(*name), is_leaf, std::move(out));
    out = std::move(parent);
  }
  return out;
}

FieldSet count_of_scale() { return set_of_path({"spec", "replicas"}); }

bool owns_path(const Manager& manager, const std::vector<std::string>* path) {
  return path && !path->empty() && manager.fields.contains(set_of_path(*path));
}

Manager as_manager_of_scale(const Manager& m) {
  return {m.name, m.is_apply, "autoscaling/v1", m.time, m.subresource, count_of_scale(), {}};
}

}  // namespace

Result<std::string> managers_of_scale(std::string_view of_object, const ReplicasPaths& paths) {
  SKIFF_TRY(const Managers managers, read_managers(of_object));
  Managers out;
  for (const Manager& m : managers) {
    if (!owns_path(m, paths(m.api_version))) continue;
    Manager owner = as_manager_of_scale(m);
    if (!find_manager(out, owner)) out.push_back(std::move(owner));
  }
  return write_managers(std::move(out));
}

Result<std::string> with_managers_of_scale(std::string_view of_object, std::string_view of_scale,
                                           std::string_view api_version,
                                           const ReplicasPaths& paths) {
  SKIFF_TRY(Managers managers, read_managers(of_object));
  SKIFF_TRY(Managers owners, read_managers(of_scale));
  keep_if(managers, [&](Manager& m) {
    const std::vector<std::string>* path = paths(m.api_version);
    if (!owns_path(m, path)) return path != nullptr;
    if (Manager* owner = find_manager(owners, as_manager_of_scale(m))) {
      owner->fields = {};  // it needs no new entry
    } else {
      m.fields.subtract(set_of_path(*path));
    }
    return !m.fields.empty();
  });
  for (Manager& owner : owners) {
    if (!owner.fields.contains(count_of_scale())) continue;
    owner.api_version = api_version;
    owner.fields = set_of_path(*paths(api_version));
    std::erase_if(managers, [&](const Manager& m) { return m.same_as(owner); });
    managers.push_back(std::move(owner));
  }
  cap_updaters(managers);
  return write_managers(std::move(managers));
}

}  // namespace skiff::api
