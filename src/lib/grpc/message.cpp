// The protobuf wire format for gRPC messages.
#include "skiff/lib/grpc/message.hpp"

#include <protozero/pbf_writer.hpp>

#include "skiff/lib/base/protobuf_reader.hpp"

namespace skiff::grpc {
namespace {

constexpr std::size_t kMaxFields = 100'000;

}  // namespace

Message& Message::text(std::uint32_t field, std::string_view value) {
  return value.empty() ? *this : item(field, value);
}

Message& Message::number(std::uint32_t field, std::uint64_t value) {
  if (value == 0) return *this;
  protozero::pbf_writer(bytes_).add_uint64(field, value);
  return *this;
}

Message& Message::item(std::uint32_t field, std::string_view value) {
  protozero::pbf_writer(bytes_).add_bytes(field, value.data(), value.size());
  return *this;
}

Message& Message::map(std::uint32_t field, const Strings& entries) {
  for (const auto& [key, value] : entries)
    item(field, Message().text(1, key).text(2, value).take());
  return *this;
}

Result<Fields> Fields::read(std::string_view bytes) {
  Fields out;
  for (ProtobufReader reader(bytes); !reader.done();) {
    const auto field = reader.next();
    if (!field || out.fields_.size() == kMaxFields) {
      return Error{Code::invalid, "the response is not a valid protobuf message"};
    }
    out.fields_.push_back({field->number, field->integer, field->bytes});
  }
  return out;
}

std::string Fields::text(std::uint32_t field) const {
  const auto all = items(field);
  return all.empty() ? std::string() : std::string(all.back());
}

std::uint64_t Fields::number(std::uint32_t field) const {
  std::uint64_t out = 0;
  for (const Field& f : fields_) out = f.number == field ? f.value : out;
  return out;
}

std::vector<std::string_view> Fields::items(std::uint32_t field) const {
  std::vector<std::string_view> out;
  for (const Field& f : fields_) {
    if (f.number == field) out.push_back(f.bytes);
  }
  return out;
}

std::vector<std::string> Fields::texts(std::uint32_t field) const {
  const auto all = items(field);
  return {all.begin(), all.end()};
}

Result<Strings> Fields::map(std::uint32_t field) const {
  Strings out;
  for (const std::string_view entry : items(field)) {
    SKIFF_TRY(const Fields pair, read(entry));
    out[pair.text(1)] = pair.text(2);
  }
  return out;
}

}  // namespace skiff::grpc
