// The protobuf wire format for gRPC messages.
#include "skiff/lib/grpc/message.hpp"

#include <fmt/format.h>

#include <boost/core/demangle.hpp>
#include <protozero/pbf_writer.hpp>

namespace skiff::grpc {
namespace {

using Wire = ProtobufReader::Wire;

constexpr std::size_t kMaxFields = 100'000, kMaxTotalFields = 1'000'000;

}  // namespace

Fields::Fields(Input& input, std::string_view bytes, const Fields* parent, std::uint32_t number)
    : number_(number), input_(&input), parent_(parent) {
  for (ProtobufReader reader(bytes); input.status && !reader.done();) {
    const auto token = reader.next();
    if (!token) {
      fail(0, "is not a valid protobuf message");
    } else if (tokens_.size() == kMaxFields || ++input.fields > kMaxTotalFields) {
      fail(0, "has too many fields");
    } else {
      tokens_.push_back(*token);
    }
  }
}

// protozero's nested writer would drop an empty message, which differs from an absent one. Room for
// the longest length is reserved so that the destructor need not allocate.
Fields::Fields(std::string& out, std::uint32_t number) : number_(number), out_(&out) {
  if (number == 0) return;
  protozero::add_varint_to_buffer(out_, number << 3U | static_cast<unsigned>(Wire::bytes));
  start_ = out.size();
  out.append(protozero::max_varint_length, '\0');
}

Fields::~Fields() {
  if (input_ || number_ == 0) return;
  constexpr std::size_t kReserved = protozero::max_varint_length;
  const auto used = static_cast<std::size_t>(
      protozero::add_varint_to_buffer(out_->data() + start_, out_->size() - start_ - kReserved));
  out_->erase(start_ + used, kReserved - used);
}

Fields Fields::message(std::uint32_t number) {
  if (!input_) return Fields(*out_, number);
  const auto all = read_bytes(number);
  return Fields(*input_, all.empty() ? "" : all.back(), this, number);
}

Fields& Fields::operator()(std::uint32_t number, std::string& text) {
  if (input_) {
    const auto all = read_bytes(number);
    text = all.empty() ? "" : all.back();
  } else if (!text.empty()) {
    protozero::pbf_writer(*out_).add_string(number, text);
  }
  return *this;
}

Fields& Fields::operator()(std::uint32_t number, std::vector<std::string>& texts) {
  if (input_) {
    for (const std::string_view text : read_bytes(number)) texts.emplace_back(text);
  } else {
    for (const std::string& text : texts) protozero::pbf_writer(*out_).add_string(number, text);
  }
  return *this;
}

// Writes them packed. A reader must also accept them one by one.
Fields& Fields::operator()(std::uint32_t number, std::vector<std::int64_t>& integers) {
  if (!input_)
    protozero::pbf_writer(*out_).add_packed_int64(number, integers.begin(), integers.end());
  for (const auto& token : tokens_) {
    if (token.number != number) continue;
    if (token.wire == Wire::group) fail(number, "must be a list of integers");
    if (token.wire != Wire::bytes) integers.push_back(static_cast<std::int64_t>(token.integer));
    for (ProtobufReader packed(token.bytes); input_->status && !packed.done();) {
      if (const auto integer = packed.varint()) {
        integers.push_back(static_cast<std::int64_t>(*integer));
      } else {
        fail(number, "must be a list of integers");
      }
    }
  }
  return *this;
}

std::vector<std::string_view> Fields::read_bytes(std::uint32_t number) {
  std::vector<std::string_view> out;
  for (const auto& token : tokens_) {
    if (token.number != number) continue;
    if (token.wire != Wire::bytes) fail(number, "must be a string or a message");
    out.push_back(token.bytes);
  }
  return out;
}

std::uint64_t Fields::read_integer(std::uint32_t number) {
  std::uint64_t out = 0;
  for (const auto& token : tokens_) {
    if (token.number != number) continue;
    if (token.wire != Wire::varint) fail(number, "must be an integer");
    out = token.integer;
  }
  return out;
}

void Fields::write_integer(std::uint32_t number, std::uint64_t value) {
  if (value != 0) protozero::pbf_writer(*out_).add_uint64(number, value);
}

void Fields::fail(std::uint32_t number, std::string_view problem) {
  if (!input_->status) return;
  std::string path = number != 0 ? fmt::format(".{}", number) : "";
  for (const Fields* at = this; at->parent_; at = at->parent_)
    path = fmt::format(".{}{}", at->number_, path);
  input_->status =
      invalid(fmt::format("failed to decode {}: {} {}", boost::core::demangle(input_->type.name()),
                          path.empty() ? "it" : "field " + path.substr(1), problem));
}

}  // namespace skiff::grpc
