#include "record_codec.hpp"

#include "skiff/storage/store/wire.hpp"

namespace skiff::store {

std::string encode_attributes(const Attributes& attributes) {
  std::string out;
  for (const auto& [name, value] : attributes) {
    put_bytes(out, name);
    put_bytes(out, value);
  }
  return out;
}

bool decode_attributes(std::string_view bytes, Attributes& out) {
  out.clear();
  WireReader in(bytes);
  while (!in.rest().empty()) {
    const std::string_view name = in.bytes();
    out.emplace_back(name, in.bytes());
  }
  return in.ok();
}

}  // namespace skiff::store
