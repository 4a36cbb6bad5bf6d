#include "skiff/api/controller/helpers.hpp"

#include "skiff/api/editors/meta.hpp"

namespace skiff::controllers {

namespace metav1 = api::metav1;
using api::Document;
using api::Value;

Value controller_reference(const api::Object& owner) {
  return controller_reference(api::ObjectView(owner.root())).release();
}

Document<metav1::OwnerReference> controller_reference(api::ObjectView owner) {
  const metav1::PartialObjectMetadata object(owner.json());
  Document<metav1::OwnerReference> reference;
  reference.edit()
      .set_api_version(object.api_version())
      .set_kind(object.kind())
      .set_name(object.name())
      .set_uid(object.uid())
      .set_controller(true)
      .set_block_owner_deletion(true);
  return reference;
}

void append_canonical_json(std::string& out, const Value& value) {
  if (value.is_array()) {
    out += '[';
    for (const Value& item : value.items()) {
      append_canonical_json(out, item);
      out += ',';
    }
    out += ']';
    return;
  }
  if (!value.is_object()) return api::append_json(out, value);
  std::vector<const api::Member*> members;
  for (const api::Member& m : value.members()) {
    if (!m.value.is_null()) members.push_back(&m);
  }
  std::ranges::sort(members, {}, [](const api::Member* m) -> std::string_view { return m->name; });
  out += '{';
  for (const api::Member* m : members) {
    api::append_json(out, Value(std::string_view(m->name)));
    out += ':';
    append_canonical_json(out, m->value);
    out += ',';
  }
  out += '}';
}

std::string family_of(std::string_view ip) {
  return ip.find(':') == std::string_view::npos ? "IPv4" : "IPv6";
}

std::vector<api::NamespacedName> keys_of(const std::string& ns, std::vector<std::string> names) {
  std::vector<api::NamespacedName> keys;
  for (std::string& name : names) keys.push_back({ns, std::move(name)});
  return keys;
}

}  // namespace skiff::controllers
