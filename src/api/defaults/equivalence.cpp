// Semantic equality of objects, ignoring differences in encoding.
#include "skiff/api/equivalence.hpp"

#include <map>

#include "defaults/defaults.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::api {
namespace {

bool is_lost_in_protobuf(const Field& f, const Value& v) {
  if (f.kind == Kind::list || f.kind == Kind::map) return v.empty();
  if (f.kind == Kind::bytes) return v.as_string().empty();
  return f.number == 0 && (f.name == "kind" || f.name == "apiVersion");
}

struct Aligner {
  Equivalence equivalence;
  bool changed = false;

  void object(const Type& type, Value& doc, const Value& reference) {
    if (!doc.is_object() || !reference.is_object() || doc == reference) return;
    for (const Field& f : type.fields) {
      Value* ours = doc.find(f.name);
      const Value* theirs = reference.find(f.name);
      if (!ours && !theirs) continue;
      const bool lost =
          (!ours || is_lost_in_protobuf(f, *ours)) && (!theirs || is_lost_in_protobuf(f, *theirs));
      if (!lost) {
        if (ours && theirs) value(f, f.kind, *ours, *theirs);
      } else if (!theirs) {
        doc.erase(f.name);
        changed = true;
      } else if (!ours || *ours != *theirs) {
        set_field(type, doc, f.name, *theirs);
        changed = true;
      }
    }
  }

  void value(const Field& f, Kind kind, Value& v, const Value& reference) {
    if (kind == Kind::object && f.type) return object(*f.type, v, reference);
    if (kind == Kind::quantity) return quantity(v, reference);
    if (f.element_kind != Kind::object && f.element_kind != Kind::quantity) return;
    if (kind == Kind::list && v.is_array()) {
      std::size_t index = 0;
      for (Value& item : v.mutable_items()) value(f, f.element_kind, item, reference[index++]);
    } else if (kind == Kind::map && v.is_object()) {
      std::map<std::string_view, const Value*> by_key;
      for (const Member& m : reference.members()) by_key.emplace(m.name, &m.value);
      for (Member& m : v.mutable_members()) {
        const auto other = by_key.find(m.name);
        if (other != by_key.end()) value(f, f.element_kind, m.value, *other->second);
      }
    }
  }

  void quantity(Value& v, const Value& reference) {
    if (equivalence != Equivalence::semantic || v == reference) return;
    const auto ours = Quantity::parse(v.as_string());
    const auto theirs = Quantity::parse(reference.as_string());
    if (!ours || !theirs || *ours != *theirs) return;
    v = reference;
    changed = true;
  }
};

}  // namespace

bool align_equivalent(const Type& type, Value& doc, const Value& reference,
                      Equivalence equivalence) {
  if (type.schema) return false;
  Aligner aligner{equivalence};
  aligner.object(type, doc, reference);
  return aligner.changed;
}

}  // namespace skiff::api
