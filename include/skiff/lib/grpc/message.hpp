// Protobuf's wire format by field numbers, for the messages of plugins and CRI runtimes.
//
//   Message().text(1, "vol-1").text(4, "/target").take()
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::grpc {

using Strings = std::map<std::string, std::string>;

// Encodes a message. Fields with default values are omitted, as in proto3.
class Message {
 public:
  Message& text(std::uint32_t field, std::string_view value);
  Message& number(std::uint32_t field, std::uint64_t value);
  // Writes a nested message or one element of a repeated field, even if it is empty.
  Message& item(std::uint32_t field, std::string_view value);
  Message& map(std::uint32_t field, const Strings& entries);
  std::string take() { return std::move(bytes_); }

 private:
  std::string bytes_;
};

// One field of a message that was read.
struct Field {
  std::uint32_t number = 0;
  std::uint64_t value = 0;  // for integers and booleans
  std::string_view bytes;   // for strings and messages; points into the input
};

class Fields {
 public:
  // Fails with invalid if malformed or over 100,000 fields. `bytes` must outlive the result.
  static Result<Fields> read(std::string_view bytes);

  // The last occurrence of a field wins, as in protobuf. Absent fields read as "" or 0.
  std::string text(std::uint32_t field) const;
  std::uint64_t number(std::uint32_t field) const;
  std::vector<std::string_view> items(std::uint32_t field) const;
  std::vector<std::string> texts(std::uint32_t field) const;
  Result<Strings> map(std::uint32_t field) const;

 private:
  std::vector<Field> fields_;
};

}  // namespace skiff::grpc
