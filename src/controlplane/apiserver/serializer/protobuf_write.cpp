// Encodes documents as Kubernetes protobuf. Only members that are present are written: as in JSON,
// Go decodes absent fields as zero.
#include <algorithm>

#include "serializer/protobuf.hpp"
#include "serializer/protobuf_writer.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::apiserver::protobuf {
namespace {

using api::Field;
using api::Kind;
using api::Type;
using api::Value;

class DocumentWriter {
 public:
  void fields(const Type& type, const Value& doc) { fields(type.fields, doc, 0); }
  std::string take() { return out_.take(); }

 private:
  // `level`: how many embedded structs are open.
  void fields(std::span<const Field> fields, const Value& doc, unsigned level) {
    for (std::size_t i = 0; i < fields.size(); ++i) {
      const Field& f = fields[i];
      const std::uint8_t inside = level < 2 ? f.embedded_in[level] : 0;
      if (inside == 0) {
        const Value* v = f.number == 0 ? nullptr : doc.find(f.name);
        if (v && !v->is_null()) member(f, *v);
        continue;
      }
      // The fields of an embedded struct are adjacent.
      std::size_t end = i + 1;
      while (end < fields.size() && fields[end].embedded_in[level] == inside) ++end;
      const auto embedded = fields.subspan(i, end - i);
      const bool any = std::any_of(embedded.begin(), embedded.end(),
                                   [&](const Field& e) { return doc.has(e.name); });
      if (any) out_.message(inside, [&] { this->fields(embedded, doc, level + 1); });
      i = end - 1;
    }
  }

  void member(const Field& f, const Value& v) {
    if (f.kind == Kind::list) {
      for (const Value& item : v.items()) value(f, f.element_kind, f.number, item);
    } else if (f.kind == Kind::map) {
      for (const api::Member& m : v.members()) {
        out_.message(f.number, [&] {
          out_.bytes(1, m.name);
          value(f, f.element_kind, 2, m.value);
        });
      }
    } else {
      value(f, f.kind, f.number, v);
    }
  }

  void value(const Field& f, Kind kind, std::uint32_t number, const Value& v) {
    switch (kind) {
      case Kind::string:
        return out_.bytes(number, v.as_string());
      case Kind::boolean:
        return out_.integer(number, v.as_bool() ? 1 : 0);
      case Kind::int32:
      case Kind::int64:
        return out_.integer(number, static_cast<std::uint64_t>(v.as_int()));
      case Kind::number:
        return out_.real(number, v.as_double());
      case Kind::bytes:
        return raw_bytes(number, v.as_string());
      case Kind::quantity:
        return out_.message(number, [&] { out_.bytes(1, v.as_string()); });
      case Kind::int_or_string:
        return out_.message(number, [&] {
          out_.integer(1, v.is_string() ? 1 : 0);
          out_.integer(2, static_cast<std::uint64_t>(v.as_int()));
          out_.bytes(3, v.as_string());
        });
      case Kind::time:
      case Kind::micro_time:
        return out_.message(number, [&] { timestamp(v.as_string()); });
      case Kind::object:
        return out_.message(number, [&] { fields(*f.type, v); });
      case Kind::list:  // in a map: a message that holds strings
        return out_.message(number, [&] {
          for (const Value& item : v.items()) out_.bytes(1, item.as_string());
        });
      case Kind::any:
        if (f.type) return out_.message(number, [&] { one_of(f, v); });
        return out_.message(number, [&] { out_.bytes(1, api::to_json(v)); });
      case Kind::duration:
      case Kind::map:
        return;  // no built-in kind has one here
    }
  }

  void raw_bytes(std::uint32_t number, std::string_view base64) {
    if (const auto bytes = base64_decode(base64)) out_.bytes(number, *bytes);
  }

  void timestamp(std::string_view text) {
    const auto at = parse_time(text);
    if (!at) return;
    const auto since = at->time_since_epoch();
    const auto seconds = std::chrono::floor<std::chrono::seconds>(since);
    out_.integer(1, static_cast<std::uint64_t>(seconds.count()));
    const auto nanos = std::chrono::duration_cast<std::chrono::nanoseconds>(since - seconds);
    if (nanos.count() != 0) out_.integer(2, static_cast<std::uint64_t>(nanos.count()));
  }

  // Writes a field that holds either a schema or a value of another type.
  void one_of(const Field& f, const Value& v) {
    const Union form = union_of(f);
    const std::uint32_t schema = form == Union::or_bool ? 2 : 1;
    if (form == Union::or_bool) out_.integer(1, v.as_bool(v.is_object()) ? 1 : 0);
    if (v.is_object()) out_.message(schema, [&] { fields(*f.type, v); });
    for (const Value& item : v.items()) {
      if (form == Union::or_strings) {
        out_.bytes(2, item.as_string());
      } else {
        out_.message(2, [&] { fields(*f.type, item); });
      }
    }
  }

  Writer out_;
};

}  // namespace

Union union_of(const Field& f) {
  if (f.kind == Kind::map) return Union::or_strings;
  return f.name == "items" ? Union::or_array : Union::or_bool;
}

std::string write_message(const Type& type, const Value& doc) {
  DocumentWriter writer;
  writer.fields(type, doc);
  return writer.take();
}

std::string body_head(std::string_view api_version, std::string_view kind, std::size_t size) {
  Writer out;
  out.message(1, [&] {
    out.bytes(1, api_version);
    out.bytes(2, kind);
  });
  out.head(2, size);
  return std::string(kMagic) + out.take();
}

std::string write_body(const Type& type, const Value& doc) {
  const std::string message = write_message(type, doc);
  const api::metav1::TypeMeta meta(doc);
  return body_head(meta.api_version(), meta.kind(), message.size()) + message;
}

std::string write_list(std::string_view api_version, std::string_view kind, const Value& metadata,
                       const std::vector<std::string>& items) {
  static const Type& list_meta = *api::find_type("io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta");
  Writer out;
  const std::string meta = write_message(list_meta, metadata);
  out.bytes(1, meta);
  for (const std::string& item : items) out.bytes(2, item);
  const std::string message = out.take();
  return body_head(api_version, kind, message.size()) + message;
}

std::string write_event(std::string_view type, std::string_view body) {
  Writer out;
  out.bytes(1, type);
  out.message(2, [&] { out.bytes(1, body); });
  const std::string message = out.take();
  std::string frame;
  for (int shift = 24; shift >= 0; shift -= 8) {
    frame += static_cast<char>(message.size() >> static_cast<unsigned>(shift));
  }
  return frame + message;
}

}  // namespace skiff::apiserver::protobuf
